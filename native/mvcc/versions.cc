#include "versions.h"

#include <utility>

#include "../common/bytes.h"
#include "mvcc_record.h"
#include "../engine/checked_iterator.h"

namespace karst {
namespace {

/** More than this waits for the loop only when it is far behind. */
constexpr size_t kWaitingBytesMax = 8u << 20;

uint64_t TsOf(const char* bytes) { return __builtin_bswap64(Load<uint64_t>(bytes)); }

/**
 * One compaction. Its records come in order, newest first, but perhaps not all that there are of a key. So it never concludes from what it
 * does not see: a Delete may hide an older Put in another file, and stays until somebody has looked.
 *
 * It also sees records that are deleted: RocksDB runs the filter before it applies range tombstones, and any tombstone may be in a file
 * outside the compaction. An older version may have been ingested since. So a record hides older ones only if the DB still has it.
 */
class VersionFilter : public rocksdb::CompactionFilter {
 public:
  VersionFilter(std::shared_ptr<Versions> versions, uint64_t horizon) : versions_(std::move(versions)), horizon_(horizon) {}
  ~VersionFilter() override { HandOver(); }
  const char* Name() const override { return "karst.versions"; }

  Decision FilterV2(int, const Slice& key, ValueType type, const Slice& value, std::string*, std::string*) const override {
    if (++records_ % versions_->knobs().filterRecordsPerIterator == 0) live_.reset();
    if (type != ValueType::kValue || key.size() <= kTimestampBytes) return Decision::kKeep;
    const Slice engineKey(key.data(), key.size() - kTimestampBytes);
    if (engineKey != Slice(engineKey_)) {
      engineKey_.assign(engineKey.data(), engineKey.size());
      cover_ = Cover::kNone;
      isReported_ = false;
    }
    const char* commitTs = key.data() + engineKey.size();
    WriteRecord record;
    // Damage is for those to find who read it.
    if (TsOf(commitTs) < horizon_ || !record.Parse(value)) return Decision::kKeep;
    // A transaction that started at the horizon can still lock keys, so it needs its rollbacks. A Lock record can hold one too.
    if (!record.isData()) return TsOf(commitTs) == horizon_ ? Decision::kKeep : Decision::kRemove;
    if (cover_ != Cover::kNone && record.type() == WriteRecord::kPut && !record.hasShortValue()) {
      // Without a log of its own the engine may lose the value's delete and keep the file that this writes: both go in one batch.
      Report();
      return Decision::kKeep;
    }
    if (cover_ == Cover::kSeen) cover_ = IsCoverLive() ? Cover::kLive : Cover::kNone;
    if (cover_ == Cover::kLive) return Decision::kRemove;
    cover_ = Cover::kSeen;
    coverKey_.assign(key.data(), key.size());
    if (record.type() == WriteRecord::kDelete || IsGhost(record)) Report();
    return Decision::kKeep;
  }

 private:
  /** A reader at the horizon looks at what a late rewriting has brought back. */
  bool IsGhost(const WriteRecord& record) const {
    const char* fence = record.gcFence();
    return fence != nullptr && !IsTsZero(fence) && TsOf(fence) >= horizon_;
  }

  /** A failed read counts as false, which keeps the older versions. */
  bool IsCoverLive() const {
    if (live_ == nullptr) live_ = versions_->LiveRecords();
    live_->Seek(coverKey_);
    WriteRecord record;
    return live_->Valid() && live_->key() == Slice(coverKey_) && record.Parse(live_->value()) && record.isData();
  }

  void Report() const {
    if (std::exchange(isReported_, true)) return;
    char length[4];
    Store<uint32_t>(length, static_cast<uint32_t>(engineKey_.size()));
    found_.append(length, sizeof length).append(engineKey_);
    if (found_.size() >= versions_->knobs().garbageBatchBytes) HandOver();
  }

  void HandOver() const {
    if (!found_.empty()) versions_->Add(found_);
    found_.clear();
  }

  /** The newest Put or Delete of the current key at or below the horizon. It is looked up only when it would hide a record. */
  enum class Cover { kNone, kSeen, kLive };

  const std::shared_ptr<Versions> versions_;
  const uint64_t horizon_;
  /** RocksDB's signature is const; one thread calls. */
  mutable std::string engineKey_;
  mutable Cover cover_ = Cover::kNone;
  mutable std::string coverKey_;
  mutable bool isReported_ = false;
  mutable uint32_t records_ = 0;
  mutable std::unique_ptr<rocksdb::Iterator> live_;
  mutable Garbage found_;
};

class VersionFilterFactory : public rocksdb::CompactionFilterFactory {
 public:
  explicit VersionFilterFactory(std::shared_ptr<Versions> versions) : versions_(std::move(versions)) {}
  const char* Name() const override { return "karst.versions"; }
  std::unique_ptr<rocksdb::CompactionFilter> CreateCompactionFilter(const rocksdb::CompactionFilter::Context&) override {
    const uint64_t horizon = versions_->horizon();
    if (horizon == Versions::kNone) return nullptr;
    return std::make_unique<VersionFilter>(versions_, horizon);
  }

 private:
  const std::shared_ptr<Versions> versions_;
};

}  // namespace

void Versions::SetHorizon(uint64_t horizon) {
  uint64_t known = horizon_.load(std::memory_order_relaxed);
  while (horizon < known && !horizon_.compare_exchange_weak(known, horizon, std::memory_order_release)) {
  }
}

std::unique_ptr<rocksdb::Iterator> Versions::LiveRecords() const {
  return NewVersionsIterator(db_, {}, family_);
}

bool Versions::Add(const Garbage& garbage) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (waiting_.size() > kWaitingBytesMax) return false;
  waiting_ += garbage;
  return true;
}

Garbage Versions::Take() {
  const std::lock_guard<std::mutex> lock(mutex_);
  return std::exchange(waiting_, {});
}

std::shared_ptr<rocksdb::CompactionFilterFactory> NewVersionFilterFactory(std::shared_ptr<Versions> versions) {
  return std::make_shared<VersionFilterFactory>(std::move(versions));
}

}  // namespace karst
