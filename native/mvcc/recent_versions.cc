#include "recent_versions.h"

#include <algorithm>
#include <array>
#include <ctime>
#include <new>

#include "mvcc_record.h"
#include "version_notes.h"

namespace karst {
namespace {

const char* const kProperty = "karst.recent";
constexpr int kLogicalBits = 18;
/** Table properties stay in memory, so a file lists few versions, and none that is older than this when the file is written. */
constexpr uint64_t kListedSecondsMax = 300;
constexpr size_t kListedBytesMax = size_t{32} << 10;
/** Follows the user key in a memtable entry: the sequence number and the type. */
constexpr size_t kTagBytes = 8;
constexpr uint8_t kPutType = 1;
/** They take about 256 KiB, which no budget counts. */
constexpr size_t kListedDeletionsMax = 4096;

/** A malformed key counts as the newest version, so that its reader reports it. */
uint64_t CommitTsOf(const Slice& key) {
  return key.size() > kTimestampBytes ? TsAt(key.data() + key.size() - kTimestampBytes) : UINT64_MAX;
}

Slice UserKeyOf(const char* entry) {
  uint32_t size = 0;
  for (int shift = 0;; shift += 7) {
    const auto byte = static_cast<uint8_t>(*entry++);
    size |= uint32_t{byte & 0x7fU} << shift;
    if (byte < 0x80) return {entry, size - kTagBytes};
  }
}

template <typename Number>
void Append(Number number, std::string* text) {
  text->append(reinterpret_cast<const char*>(&number), sizeof number);
}

class RecentVersionsCollector : public rocksdb::TablePropertiesCollector {
 public:
  explicit RecentVersionsCollector(size_t listedMax) : listedMax_(listedMax) {}
  const char* Name() const override { return kProperty; }

  rocksdb::Status AddUserKey(const Slice& key, const Slice& /*value*/, rocksdb::EntryType type, rocksdb::SequenceNumber /*sequence*/,
                             uint64_t /*fileSize*/) override {
    if (type != rocksdb::kEntryPut) return {};
    const uint64_t ts = CommitTsOf(key);
    if (ts <= floorTs_) return {};
    if (ts < oldestListedTs_ || key.size() > kListedBytesMax) {
      floorTs_ = ts;
      return {};
    }
    listed_.push_back({ts, key.ToString()});
    std::push_heap(listed_.begin(), listed_.end(), IsNewerVersion);
    listedBytes_ += key.size();
    while (listed_.size() > listedMax_ || listedBytes_ > kListedBytesMax) DropOldest();
    return {};
  }

  rocksdb::Status Finish(rocksdb::UserCollectedProperties* properties) override {
    while (!listed_.empty() && listed_.front().ts <= floorTs_) DropOldest();
    std::sort(listed_.begin(), listed_.end(), [](const Version& left, const Version& right) { return left.key < right.key; });
    std::string& text = (*properties)[kProperty];
    Append(floorTs_, &text);
    Slice previous;
    for (const Version& version : listed_) {
      const size_t shared = previous.difference_offset(version.key);
      Append(static_cast<uint16_t>(shared), &text);
      Append(static_cast<uint16_t>(version.key.size() - shared), &text);
      text.append(version.key, shared);
      previous = version.key;
    }
    return {};
  }

  rocksdb::UserCollectedProperties GetReadableProperties() const override { return {}; }

 private:
  struct Version {
    uint64_t ts;
    std::string key;
  };
  static bool IsNewerVersion(const Version& left, const Version& right) { return left.ts > right.ts; }

  void DropOldest() {
    std::pop_heap(listed_.begin(), listed_.end(), IsNewerVersion);
    floorTs_ = std::max(floorTs_, listed_.back().ts);
    listedBytes_ -= listed_.back().key.size();
    listed_.pop_back();
  }

  const size_t listedMax_;
  /** The wall clock only decides how much is listed. A wrong one makes searches slower, not incomplete. */
  uint64_t oldestListedTs_ = ((static_cast<uint64_t>(std::time(nullptr)) - kListedSecondsMax) * 1000) << kLogicalBits;
  /** All versions above it are listed. */
  uint64_t floorTs_ = 0;
  /** A heap with the oldest version on top. */
  std::vector<Version> listed_;
  size_t listedBytes_ = 0;
};

class RecentVersionsFactory : public rocksdb::TablePropertiesCollectorFactory {
 public:
  explicit RecentVersionsFactory(size_t listedMax) : listedMax_(listedMax) {}
  const char* Name() const override { return kProperty; }
  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context /*context*/) override {
    return std::make_unique<RecentVersionsCollector>(listedMax_).release();
  }

 private:
  const size_t listedMax_;
};

/** For the files of releases that listed no versions. */
bool HasNoVersionAbove(const rocksdb::TableProperties& table, uint64_t ts) {
  const auto found = table.user_collected_properties.find("karst.versions");
  if (found == table.user_collected_properties.end() || found->second.size() < sizeof(VersionCounts)) return false;
  return Load<uint64_t>(found->second.data() + offsetof(VersionCounts, newestMs)) < ts >> kLogicalBits;
}

}  // namespace

void VersionSearch::Offer(const Slice& key) {
  examined++;
  if (CommitTsOf(key) > afterTs && key.compare(start) >= 0 && (end.empty() || key.compare(end) < 0)) found.push_back(key.ToString());
}

struct InsertionLog::Block {
  static constexpr uint32_t kEntries = 61;
  const Block* previous = nullptr;
  /** The highest commit timestamp in this block and all earlier ones. */
  std::atomic<uint64_t> newestTs{0};
  std::atomic<uint32_t> count{0};
  std::array<const char*, kEntries> entries{};
};

// Hot path: measure changes with bench txn.
void InsertionLog::Add(const char* entry) {
  Block* block = newest_.load(std::memory_order_relaxed);
  if (block == nullptr || block->count.load(std::memory_order_relaxed) == Block::kEntries) {
    size_t space = sizeof(Block) + alignof(Block) - 1;
    void* at = allocate_(space);
    auto* next = new (std::align(alignof(Block), sizeof(Block), at, space)) Block();
    next->previous = block;
    if (block != nullptr) next->newestTs.store(block->newestTs.load(std::memory_order_relaxed), std::memory_order_relaxed);
    newest_.store(next, std::memory_order_release);
    block = next;
  }
  const uint32_t count = block->count.load(std::memory_order_relaxed);
  block->entries[count] = entry;
  const Slice key = UserKeyOf(entry);
  const uint64_t newestTs = std::max(block->newestTs.load(std::memory_order_relaxed), CommitTsOf(key));
  block->newestTs.store(newestTs, std::memory_order_relaxed);
  block->count.store(count + 1, std::memory_order_release);
  const auto tag = Load<uint64_t>(key.data() + key.size());
  if (static_cast<uint8_t>(tag) != kPutType) AddDeletion(key.ToStringView());
  lastSequence_.store(tag >> 8U, std::memory_order_relaxed);
  entries_.store(entries_.load(std::memory_order_relaxed) + 1, std::memory_order_release);
}

void InsertionLog::AddDeletion(std::string_view key) {
  const std::lock_guard<std::mutex> lock(deletionsMutex_);
  if (deletions_.size() < kListedDeletionsMax) deletions_.insert(key);
  else hasManyDeletions_ = true;
}

InsertionLog::Totals InsertionLog::totals() const {
  const uint64_t entries = entries_.load(std::memory_order_acquire);
  return {entries, lastSequence_.load(std::memory_order_relaxed)};
}

void InsertionLog::EndAtDeletion(const std::string& start, std::string* end) const {
  const std::lock_guard<std::mutex> lock(deletionsMutex_);
  const auto next = deletions_.lower_bound(start);
  if (hasManyDeletions_) *end = std::min(start, *end);
  else if (next != deletions_.end() && *next < *end) *end = *next;
}

bool InsertionLog::Search(VersionSearch* search) const {
  const Block* const newest = newest_.load(std::memory_order_acquire);
  const Block* older = newest;
  for (uint32_t entries = 0; older != nullptr && older->newestTs.load(std::memory_order_relaxed) > search->afterTs;) {
    entries += Block::kEntries;
    if (entries > search->insertionsMax) return false;
    older = older->previous;
  }
  for (const Block* block = newest; block != older; block = block->previous) {
    const uint32_t count = block->count.load(std::memory_order_acquire);
    for (uint32_t i = 0; i < count; i++) search->Offer(UserKeyOf(block->entries[i]));
  }
  return true;
}

void InsertionLogs::Register(const InsertionLog* log) {
  const std::lock_guard<std::mutex> lock(mutex_);
  logs_.push_back(log);
}

void InsertionLogs::Unregister(const InsertionLog* log) {
  const std::lock_guard<std::mutex> lock(mutex_);
  logs_.erase(std::find(logs_.begin(), logs_.end(), log));
}

bool InsertionLogs::Search(VersionSearch* search) const {
  const std::lock_guard<std::mutex> lock(mutex_);
  return std::all_of(logs_.begin(), logs_.end(), [search](const InsertionLog* log) { return log->Search(search); });
}

std::optional<InsertionLog::Totals> InsertionLogs::OfOnlyMemtable() const {
  const std::lock_guard<std::mutex> lock(mutex_);
  return logs_.size() == 1 ? std::optional(logs_.front()->totals()) : std::nullopt;
}

std::string InsertionLogs::FirstDeletion(const std::string& start, std::string end) const {
  const std::lock_guard<std::mutex> lock(mutex_);
  for (const InsertionLog* log : logs_) log->EndAtDeletion(start, &end);
  return end;
}

std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> NewRecentVersionsFactory(size_t listedMax) { return std::make_shared<RecentVersionsFactory>(listedMax); }

bool SearchTable(const rocksdb::TableProperties& table, VersionSearch* search) {
  const auto found = table.user_collected_properties.find(kProperty);
  if (found == table.user_collected_properties.end()) return HasNoVersionAbove(table, search->afterTs);
  Slice rest = found->second;
  if (rest.size() < sizeof(uint64_t) || Load<uint64_t>(rest.data()) > search->afterTs) return false;
  rest.remove_prefix(sizeof(uint64_t));
  if (rest.empty() || HasNoVersionAbove(table, search->afterTs)) return true;
  std::string key;
  while (rest.size() >= 2 * sizeof(uint16_t)) {
    const size_t shared = Load<uint16_t>(rest.data());
    const size_t own = Load<uint16_t>(rest.data() + sizeof(uint16_t));
    rest.remove_prefix(2 * sizeof(uint16_t));
    if (shared > key.size() || own > rest.size()) return false;
    key.resize(shared);
    key.append(rest.data(), own);
    rest.remove_prefix(own);
    search->Offer(key);
  }
  return rest.empty();
}

}  // namespace karst
