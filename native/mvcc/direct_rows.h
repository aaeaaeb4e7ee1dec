// A forward iterator over CF write that parses table files itself (docs/design/coprocessor.md, "Direct scans").
//
// It decides only the simplest case: a key that one source has, as a put. At any other key it is *blocked*, and the caller continues
// with RocksDB's iterator. So it needs to know neither which source is newer, nor what a tombstone covers.
#pragma once
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "../common/bytes.h"
#include "table_blocks.h"

namespace karst {

/** Where one source of keys stands. */
struct SourceHead {
  /** `kBlocked`: the source has nothing between its previous key and `key`, and RocksDB must read from there. */
  enum State : uint8_t { kPut, kBlocked, kEnd };
  State state = kEnd;
  rocksdb::Slice key;
  rocksdb::Slice value;
};

/** The newest entry of each user key that a snapshot sees in one file of level 0, or in one deeper level. */
class LevelRows {
 public:
  LevelRows(const Engine& engine, FileRun files, uint64_t sequence, bool fillsCache)
      : engine_(engine), files_(files), sequence_(sequence), fillsCache_(fillsCache) {}

  const SourceHead& head() const { return head_; }
  /** With `kPut`: no key of the current block is above it. */
  const rocksdb::Slice& blockBound() const { return blocks_->bound(); }

  void Seek(const rocksdb::Slice& target);
  void Next();

  /** Like `Next`, if the next entry is a visible put of another key in the same block. @returns false, without moving, otherwise */
  bool NextInBlock() {
    Entry entry;
    if (!ParseEntry(at_, end_, &entry) || entry.shared > keyBytes_ || entry.own <= kEntryTagBytes) return false;
    const size_t ownUser = entry.own - kEntryTagBytes;
    const auto tag = Load<uint64_t>(entry.suffix + ownUser);
    const size_t keyBytes = entry.shared + entry.own;
    if (static_cast<uint8_t>(tag) != kPutEntry || !isAllVisible_ || keyBytes + TableBlock::kPaddingBytes > key_.size()) return false;
    char* const to = key_.data() + entry.shared;
    if (keyBytes == keyBytes_ && *to == *entry.suffix && std::memcmp(to, entry.suffix, ownUser) == 0) return false;
    // A copy of a fixed size needs no call.
    if (entry.own <= TableBlock::kPaddingBytes) std::memcpy(to, entry.suffix, TableBlock::kPaddingBytes);
    else std::memcpy(to, entry.suffix, entry.own);
    keyBytes_ = keyBytes;
    head_.key.size_ = keyBytes - kEntryTagBytes;
    head_.value = {entry.suffix + entry.own, entry.valueBytes};
    at_ = entry.suffix + entry.own + entry.valueBytes;
    return true;
  }

 private:
  /** The key is `shared` bytes of the previous one, and `own` bytes at `suffix`. The value follows them. */
  struct Entry {
    size_t shared = 0;
    size_t own = 0;
    size_t valueBytes = 0;
    const char* suffix = nullptr;
  };

  /** @returns false at the end of the block, and for a malformed entry */
  static bool ParseEntry(const char* at, const char* end, Entry* entry) {
    const auto byte = [at](size_t index) -> size_t { return static_cast<uint8_t>(at[index]); };
    if ((byte(0) | byte(1) | byte(2)) < 0x80) *entry = {byte(0), byte(1), byte(2), at + 3};
    else if ((byte(0) | byte(1) | byte(3)) < 0x80) *entry = {byte(0), byte(1), (byte(2) & 0x7fU) | byte(3) << 7U, at + 4};
    else *entry = ParseLongEntry(at, end);
    return static_cast<ptrdiff_t>(entry->own + entry->valueBytes) <= end - entry->suffix;
  }
  /** A malformed entry is returned as one that exceeds the block. */
  static Entry ParseLongEntry(const char* at, const char* end);

  void EnterFile();
  bool EnterBlock();
  bool SeekInBlock();
  void FindVisible();
  bool TakeEntry();
  void Block(const rocksdb::Slice& key);

  const Engine& engine_;
  const FileRun files_;
  const uint64_t sequence_;
  const bool fillsCache_;
  const TableFile* file_ = nullptr;
  /** No entry of the file is newer than the snapshot. */
  bool isAllVisible_ = false;
  std::optional<TableBlocks> blocks_;
  /** The next entry of the block, and the end of its entries. */
  const char* at_ = nullptr;
  const char* end_ = nullptr;
  /** The last entry's key, with its tag, is in the first `keyBytes_` bytes. */
  std::string key_;
  size_t keyBytes_ = 0;
  /** The lowest key that the current move may stop at. */
  std::string floor_;
  SourceHead head_;
};

class DirectRows {
 public:
  /**
   * @param options  with a snapshot and both bounds, which must outlive this
   * @returns nullptr during a flush, while the memtable has a range tombstone, and while the files are not listed
   */
  static std::unique_ptr<DirectRows> Open(const Engine& engine, const rocksdb::ReadOptions& options);
  DirectRows(const Engine& engine, const rocksdb::ReadOptions& options);

  // These are named as in rocksdb::Iterator, so that a loop can be written for both.
  bool Valid() const { return state_ == SourceHead::kPut; }
  const rocksdb::Slice& key() const { return first_->key; }
  const rocksdb::Slice& value() const { return first_->value; }
  void Seek(const rocksdb::Slice& at);
  void Next() {
    moves_++;
    if (level_ == nullptr || !level_->NextInBlock()) Advance();
    else if (!isBlockBelowLimit_ && key().compare(limit_) >= 0) Choose();
  }

  /** RocksDB's iterator must continue, with a seek to `key`. */
  bool isBlocked() const { return state_ == SourceHead::kBlocked; }
  uint32_t moves() const { return moves_; }

 private:
  bool AddFiles(const rocksdb::ReadOptions& options);
  void Advance();
  void SettleMemtable();
  void Choose();

  const Engine& engine_;
  const rocksdb::Slice low_;
  const rocksdb::Slice high_;
  std::unique_ptr<rocksdb::Iterator> memtable_;
  /** It may be newer than the iterator, which then does not keep RocksDB from deleting a file. A missing file blocks its level. */
  std::shared_ptr<const FileTree> tree_;
  std::vector<LevelRows> levels_;
  SourceHead memtableHead_;
  std::string memtableFloor_;
  /** The memtable's next tombstone, which its iterator does not show, or else the upper bound. */
  SourceHead deletion_;
  std::string deletedKey_;

  SourceHead::State state_ = SourceHead::kEnd;
  /** The source with the lowest key, and its level unless it is the memtable. */
  const SourceHead* first_ = nullptr;
  LevelRows* level_ = nullptr;
  /** The lowest key of the other sources, or the upper bound. */
  rocksdb::Slice limit_;
  bool isBlockBelowLimit_ = false;
  uint32_t moves_ = 0;
};

}  // namespace karst
