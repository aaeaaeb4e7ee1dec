#include "checked_iterator.h"

#include "read_options.h"
#include "rocks_version.h"

namespace karst {
namespace {

constexpr bool kForgetsStatus = kRocksVersion < 807;
constexpr bool kWrapsIterators = kForgetsStatus || kIgnoresCacheTier;

/** Blocks and files that this thread wanted and did not get. Only the difference over one call means something. */
thread_local uint64_t unread = 0;

class UnreadCounter final : public rocksdb::Statistics {
 public:
  UnreadCounter() { set_stats_level(rocksdb::kExceptHistogramOrTimers); }
  const char* Name() const override { return "karst.UnreadCounter"; }

  void recordTick(uint32_t ticker, uint64_t count) override {
    using namespace rocksdb;
    if (ticker == BLOCK_CACHE_DATA_MISS || ticker == BLOCK_CACHE_INDEX_MISS || ticker == NO_FILE_ERRORS) unread += count;
    else if (ticker == BLOCK_CACHE_DATA_ADD || ticker == BLOCK_CACHE_INDEX_ADD) unread -= count;
  }

  uint64_t getTickerCount(uint32_t) const override { return 0; }
  uint64_t getAndResetTickerCount(uint32_t) override { return 0; }
  void setTickerCount(uint32_t, uint64_t) override {}
  void histogramData(uint32_t, rocksdb::HistogramData*) const override {}
  void recordInHistogram(uint32_t, uint64_t) override {}
  bool HistEnabledForType(uint32_t) const override { return false; }
};

class CheckedIterator final : public rocksdb::Iterator {
 public:
  CheckedIterator(rocksdb::DB* db, const rocksdb::ReadOptions& options, rocksdb::ColumnFamilyHandle* family)
      : tier_(options.read_tier), noWait_(NoWaitScope::Current()) {
    Check([&] { it_.reset(db->NewIterator(options, family)); });
  }

  void SeekToFirst() override { Check([&] { it_->SeekToFirst(); }); }
  void SeekToLast() override { Check([&] { it_->SeekToLast(); }); }
  void Seek(const rocksdb::Slice& at) override { Check([&] { it_->Seek(at); }); }
  void SeekForPrev(const rocksdb::Slice& at) override { Check([&] { it_->SeekForPrev(at); }); }
  void Next() override { Check([&] { it_->Next(); }); }
  void Prev() override { Check([&] { it_->Prev(); }); }
  void Run(const std::function<void(rocksdb::Iterator&)>& steps) { Check([&] { steps(*it_); }); }

  bool Valid() const override { return !hasMissed_ && it_->Valid(); }
  rocksdb::Slice key() const override { return it_->key(); }
  rocksdb::Slice value() const override { return it_->value(); }
  rocksdb::Status GetProperty(std::string name, std::string* value) override {
    return hasMissed_ ? status() : it_->GetProperty(std::move(name), value);
  }

  rocksdb::Status status() const override {
    if (noWait_ != nullptr && noWait_->hasRefused()) return rocksdb::Status::Incomplete();
    const rocksdb::Status own = it_->status();
    if (!hasMissed_ || (!own.ok() && !own.IsIncomplete())) return own;
    if (tier_ == rocksdb::kBlockCacheTier) return rocksdb::Status::Incomplete();
    return rocksdb::Status::Corruption("a block or a file of the range cannot be read");
  }

 private:
  template <typename Step>
  void Check(Step step) {
    const CacheTierScope scope(tier_);
    const uint64_t before = kForgetsStatus ? unread : 0;
    step();
    hasMissed_ |= (kForgetsStatus && unread != before) || (noWait_ != nullptr && noWait_->hasRefused());
  }

  std::unique_ptr<rocksdb::Iterator> it_;
  const rocksdb::ReadTier tier_;
  const NoWaitScope* const noWait_;
  bool hasMissed_ = false;
};

std::unique_ptr<rocksdb::Iterator> NewIteratorWith(rocksdb::DB* db, rocksdb::ReadOptions options, rocksdb::ColumnFamilyHandle* family) {
  if (NoWaitScope::Current() != nullptr) options = WithPageCache(std::move(options));
  else if (!kWrapsIterators) return std::unique_ptr<rocksdb::Iterator>(db->NewIterator(options, family));
  if (kForgetsStatus) options.fill_cache = true;
  return std::make_unique<CheckedIterator>(db, options, family);
}

}  // namespace

std::shared_ptr<rocksdb::Statistics> NewUnreadCounter() { return kForgetsStatus ? std::make_shared<UnreadCounter>() : nullptr; }

std::unique_ptr<rocksdb::Iterator> NewCheckedIterator(rocksdb::DB* db, rocksdb::ReadOptions options, rocksdb::ColumnFamilyHandle* family) {
  return NewIteratorWith(db, ForScan(std::move(options)), family);
}

std::unique_ptr<rocksdb::Iterator> NewVersionsIterator(rocksdb::DB* db, rocksdb::ReadOptions options, rocksdb::ColumnFamilyHandle* family) {
  return NewIteratorWith(db, ForLookup(std::move(options)), family);
}

void CheckTogether(rocksdb::Iterator& checked, const std::function<void(rocksdb::Iterator&)>& steps) {
  if (kWrapsIterators || NoWaitScope::Current() != nullptr) static_cast<CheckedIterator&>(checked).Run(steps);
  else steps(checked);
}

}  // namespace karst
