#include "versions.h"

#include <utility>

#include "../common/bytes.h"
#include "mvcc_record.h"
#include "../engine/write_batch.h"

namespace karst {
namespace {

/** More than this waits for the loop only when it is far behind. */
constexpr size_t kWaitingBytesMax = 8u << 20;
/** A filter hands over what it has found from so much on, and at its end. */
constexpr size_t kHandOverBytes = 64u << 10;

uint64_t TsOf(const char* bytes) { return __builtin_bswap64(Load<uint64_t>(bytes)); }

void AppendDelete(size_t family, const Slice& key, const char* ts, std::string* batch) {
  char header[kBatchHeaderBytes] = {};
  header[0] = kDelete;
  header[1] = static_cast<char>(family);
  Store<uint32_t>(header + 4, static_cast<uint32_t>(key.size() + kTimestampBytes));
  batch->append(header, sizeof header).append(key.data(), key.size()).append(ts, kTimestampBytes);
}

/**
 * One compaction. Its records come in order, newest first, but perhaps not all that there are of a key. So it never concludes from what it
 * does not see: a Delete may hide an older Put in another file, and stays until somebody has looked.
 */
class VersionFilter : public rocksdb::CompactionFilter {
 public:
  VersionFilter(std::shared_ptr<Versions> versions, uint64_t horizon) : versions_(std::move(versions)), horizon_(horizon) {}
  ~VersionFilter() override { HandOver(); }
  const char* Name() const override { return "karst.versions"; }

  Decision FilterV2(int, const Slice& key, ValueType type, const Slice& value, std::string*, std::string*) const override {
    if (type != ValueType::kValue || key.size() <= kTimestampBytes) return Decision::kKeep;
    const Slice engineKey(key.data(), key.size() - kTimestampBytes);
    if (engineKey != Slice(engineKey_)) {
      engineKey_.assign(engineKey.data(), engineKey.size());
      isCovered_ = false;
    }
    const char* commitTs = key.data() + engineKey.size();
    WriteRecord record;
    // Damage is for those to find who read it.
    if (TsOf(commitTs) < horizon_ || !record.Parse(value)) return Decision::kKeep;
    if (isCovered_ || !record.isData()) return Drop(engineKey, commitTs, record);
    isCovered_ = true;
    if (record.type() == WriteRecord::kDelete || IsGhost(record)) End(engineKey);
    return Decision::kKeep;
  }

 private:
  /** A reader at the horizon looks at what a late rewriting has brought back. */
  bool IsGhost(const WriteRecord& record) const {
    const char* fence = record.gcFence();
    return fence != nullptr && !IsTsZero(fence) && TsOf(fence) >= horizon_;
  }

  /** Without a log of its own the engine may lose the value's delete and keep the file that this writes: both go in one batch. */
  Decision Drop(const Slice& engineKey, const char* commitTs, const WriteRecord& record) const {
    if (record.type() != WriteRecord::kPut || record.hasShortValue()) return Decision::kRemove;
    AppendDelete(kFamilyDefault, engineKey, record.startTs(), &found_.deletes);
    AppendDelete(kFamilyWrite, engineKey, commitTs, &found_.deletes);
    if (found_.deletes.size() >= kHandOverBytes) HandOver();
    return Decision::kKeep;
  }

  void End(const Slice& engineKey) const {
    char length[4];
    Store<uint32_t>(length, static_cast<uint32_t>(engineKey.size()));
    found_.ended.append(length, sizeof length).append(engineKey.data(), engineKey.size());
    if (found_.ended.size() >= kHandOverBytes) HandOver();
  }

  void HandOver() const {
    if (!found_.deletes.empty() || !found_.ended.empty()) versions_->Add(found_);
    found_ = {};
  }

  const std::shared_ptr<Versions> versions_;
  const uint64_t horizon_;
  /** RocksDB's signature is const; one thread calls. */
  mutable std::string engineKey_;
  mutable bool isCovered_ = false;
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

bool Versions::Add(const Garbage& garbage) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (waiting_.deletes.size() + waiting_.ended.size() > kWaitingBytesMax) return false;
  waiting_.deletes += garbage.deletes;
  waiting_.ended += garbage.ended;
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
