#include "direct_rows.h"

#include <algorithm>

#include "../common/varint.h"
#include "../engine/checked_iterator.h"
#include "recent_versions.h"

namespace karst {
namespace {

/** RocksDB takes over a longer run of entries that are overwritten, or newer than the snapshot. It can pause in one, and be cancelled. */
constexpr size_t kPassedEntriesMax = 64;

}  // namespace

LevelRows::Entry LevelRows::ParseLongEntry(const char* at, const char* end) {
  rocksdb::Slice rest(at, static_cast<size_t>(end - at));
  Entry entry;
  const auto take = [&rest](size_t* number) {
    uint64_t taken = 0;
    const bool isValid = TakeVarint(&rest, &taken) && taken <= UINT32_MAX;
    *number = taken;
    return isValid;
  };
  if (!take(&entry.shared) || !take(&entry.own) || !take(&entry.valueBytes)) return {0, 1, 0, end};
  entry.suffix = rest.data();
  return entry;
}

void LevelRows::Seek(const rocksdb::Slice& target) {
  floor_.assign(target.data(), target.size());
  const TableFile* file = std::partition_point(files_.begin(), files_.end(), [this](const TableFile& one) { return one.largest < floor_; });
  if (file != file_) blocks_.reset();
  file_ = file;
  EnterFile();
  FindVisible();
}

void LevelRows::Next() {
  floor_.assign(head_.key.data(), head_.key.size()).push_back('\0');
  FindVisible();
}

/** Afterwards, `kPut` means that entries can be taken. */
void LevelRows::EnterFile() {
  head_.state = file_ == files_.end() ? SourceHead::kEnd : SourceHead::kPut;
  if (head_.state == SourceHead::kEnd) return;
  // A file's bounds include its range tombstones.
  if (!TableBlocks::CanRead(*file_)) return Block(std::max(file_->smallest, floor_));
  if (!blocks_) blocks_.emplace(engine_, *file_, fillsCache_);
  isAllVisible_ = file_->largestSequence <= sequence_;
  if (!blocks_->Seek(floor_) || (EnterBlock() && !SeekInBlock())) Block(floor_);
}

/** @returns false after the file's last block */
bool LevelRows::EnterBlock() {
  const TableBlock* block = blocks_->block();
  at_ = block == nullptr ? nullptr : block->bytes.get();
  end_ = block == nullptr ? nullptr : block->entriesEnd;
  keyBytes_ = 0;
  return block != nullptr;
}

/** Moves to the last restart point below the floor. @returns false if the block is malformed */
bool LevelRows::SeekInBlock() {
  const char* const start = at_;
  for (size_t low = 0, high = blocks_->block()->restarts; high - low > 1;) {
    const size_t middle = (low + high) / 2;
    const auto offset = Load<uint32_t>(end_ + middle * sizeof(uint32_t));
    Entry entry;
    if (offset >= end_ - start || !ParseEntry(start + offset, end_, &entry) || entry.shared != 0 || entry.own < kEntryTagBytes) return false;
    if (rocksdb::Slice(entry.suffix, entry.own - kEntryTagBytes).compare(floor_) < 0) {
      low = middle;
      at_ = start + offset;
    } else {
      high = middle;
    }
  }
  return true;
}

/** Stops at the first entry from the floor on that the snapshot sees. The entries of one key are ordered from newest to oldest. */
void LevelRows::FindVisible() {
  for (size_t passed = 0; head_.state == SourceHead::kPut; passed++) {
    if (passed == kPassedEntriesMax) return Block(floor_);
    if (at_ == end_) {
      if (blocks_->block() != nullptr && !blocks_->Next()) return Block(floor_);
      if (EnterBlock()) continue;
      blocks_.reset();
      file_++;
      EnterFile();
      continue;
    }
    if (!TakeEntry()) return Block(floor_);
    if (head_.key.compare(floor_) < 0) continue;
    const auto tag = Load<uint64_t>(key_.data() + head_.key.size());
    const uint64_t sequence = tag >> 8U;
    if (sequence > sequence_) continue;
    // The entries of an ingested file have 0 in place of the file's sequence number.
    if (static_cast<uint8_t>(tag) != kPutEntry || (sequence == 0 && !isAllVisible_)) head_.state = SourceHead::kBlocked;
    return;
  }
}

bool LevelRows::TakeEntry() {
  Entry entry;
  if (!ParseEntry(at_, end_, &entry) || entry.shared > keyBytes_ || entry.shared + entry.own < kEntryTagBytes) return false;
  keyBytes_ = entry.shared + entry.own;
  key_.resize(std::max(key_.size(), keyBytes_ + TableBlock::kPaddingBytes));
  std::memcpy(key_.data() + entry.shared, entry.suffix, entry.own);
  head_.key = {key_.data(), keyBytes_ - kEntryTagBytes};
  head_.value = {entry.suffix + entry.own, entry.valueBytes};
  at_ = entry.suffix + entry.own + entry.valueBytes;
  return true;
}

/** @param key  must stay valid until the next move */
void LevelRows::Block(const rocksdb::Slice& key) {
  head_.state = SourceHead::kBlocked;
  head_.key = key;
}

DirectRows::DirectRows(const Engine& engine, const rocksdb::ReadOptions& options)
    : engine_(engine), low_(*options.iterate_lower_bound), high_(*options.iterate_upper_bound) {
  rocksdb::ReadOptions inMemory = options;
  inMemory.read_tier = rocksdb::kMemtableTier;
  inMemory.max_skippable_internal_keys = kPassedEntriesMax;
  memtable_ = NewCheckedIterator(engine.db(), inMemory, engine.families()[kFamilyWrite]);
}

bool DirectRows::AddFiles(const rocksdb::ReadOptions& options) {
  tree_ = engine_.files().CurrentAfterPause(kFamilyWrite, std::chrono::microseconds(engine_.knobs().listingPauseMicros));
  if (tree_ == nullptr) return false;
  const std::string low = low_.ToString();
  const std::string high = high_.ToString();
  const auto add = [&](FileRun files) {
    if (!files.empty()) levels_.emplace_back(engine_, files, options.snapshot->GetSequenceNumber(), options.fill_cache);
  };
  for (const TableFile& file : tree_->Level(0)) {
    if (file.largest >= low && file.smallest < high) add({&file, &file + 1});
  }
  for (size_t level = 1; level < tree_->levels.size(); level++) add(tree_->Overlapping(level, low, high));
  return true;
}

/**
 * The iterator keeps its memtables alive. If only one exists afterwards, no flush has run in between, so that memtable and the listed
 * files are one state. RocksDB counts a memtable's range tombstones among its entries, and keeps them apart from the logged ones.
 */
std::unique_ptr<DirectRows> DirectRows::Open(const Engine& engine, const rocksdb::ReadOptions& options) {
  if (!engine.insertions().OfOnlyMemtable()) return nullptr;
  auto rows = std::make_unique<DirectRows>(engine, options);
  const std::optional<InsertionLog::Totals> logged = engine.insertions().OfOnlyMemtable();
  // An entry is logged before RocksDB counts it, and counted before its sequence number is published.
  if (!logged || logged->lastSequence > engine.db()->GetLatestSequenceNumber()) return nullptr;
  uint64_t entries = 0;
  if (!engine.db()->GetIntProperty(engine.families()[kFamilyWrite], rocksdb::DB::Properties::kNumEntriesActiveMemTable, &entries)) return nullptr;
  return entries == logged->entries && rows->AddFiles(options) && engine.insertions().OfOnlyMemtable() ? std::move(rows) : nullptr;
}

void DirectRows::Seek(const rocksdb::Slice& at) {
  const std::string target = (at.compare(low_) < 0 ? low_ : at).ToString();
  for (LevelRows& level : levels_) level.Seek(target);
  memtableFloor_ = target;
  memtable_->Seek(target);
  SettleMemtable();
  deletedKey_ = engine_.insertions().FirstDeletion(target, high_.ToString());
  deletion_ = {SourceHead::kBlocked, deletedKey_, {}};
  Choose();
}

void DirectRows::Advance() {
  if (level_ != nullptr) {
    level_->Next();
  } else {
    memtableFloor_.assign(key().data(), key().size()).push_back('\0');
    memtable_->Next();
    SettleMemtable();
  }
  Choose();
}

void DirectRows::SettleMemtable() {
  if (memtable_->Valid()) memtableHead_ = {SourceHead::kPut, memtable_->key(), memtable_->value()};
  else memtableHead_ = {memtable_->status().ok() ? SourceHead::kEnd : SourceHead::kBlocked, memtableFloor_, {}};
}

void DirectRows::Choose() {
  first_ = &deletion_;
  level_ = nullptr;
  limit_ = high_;
  const auto offer = [this](const SourceHead& head, LevelRows* level) {
    if (head.state == SourceHead::kEnd || head.key.compare(limit_) >= 0) return;
    if (head.key.compare(first_->key) >= 0) {
      limit_ = head.key;
      return;
    }
    limit_ = first_->key;
    first_ = &head;
    level_ = level;
  };
  offer(memtableHead_, nullptr);
  for (LevelRows& level : levels_) offer(level.head(), &level);
  if (key().compare(high_) >= 0) state_ = SourceHead::kEnd;
  else state_ = key() == limit_ ? SourceHead::kBlocked : first_->state;
  isBlockBelowLimit_ = Valid() && level_ != nullptr && level_->blockBound().compare(limit_) < 0;
}

}  // namespace karst
