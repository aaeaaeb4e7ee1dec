// Reads the data blocks of one table file without RocksDB's table reader (docs/design/coprocessor.md, "Direct scans").
#pragma once
#include <rocksdb/file_system.h>
#include <rocksdb/table.h>

#include <memory>
#include <vector>

#include "../engine/engine.h"

namespace karst {

/** Follows the user key in a table's entry: the sequence number, and in the lowest byte the type. */
constexpr size_t kEntryTagBytes = 8;
constexpr uint8_t kPutEntry = 1;

/** A block whose checksum was verified, uncompressed. It is immutable, and shared through the block cache. */
struct TableBlock {
  /** A reader may load this many bytes from any position in the block. */
  static constexpr size_t kPaddingBytes = 48;

  /** An entry of an index. */
  struct Child {
    /** No user key of the child is above it, and none of the next child is below it. */
    rocksdb::Slice bound;
    uint64_t offset = 0;
    uint64_t bytes = 0;
  };

  std::unique_ptr<char[]> bytes;
  size_t size = 0;
  /** The entries end here. The u32 offsets of those that hold their whole key follow. */
  const char* entriesEnd = nullptr;
  size_t restarts = 0;
  /** Of an index block. */
  std::vector<Child> children;
  rocksdb::ChecksumType checksum = rocksdb::kNoChecksum;
};

/**
 * It knows only the format that karst writes. It reports neither damage nor an unknown format: it fails, and the caller then reads
 * the same keys through RocksDB, which does.
 */
class TableBlocks {
 public:
  /** @param file  must outlive this, and pass `CanRead` */
  TableBlocks(const Engine& engine, const TableFile& file, bool fillsCache);

  /** False also for a file with range tombstones. */
  static bool CanRead(const TableFile& file);

  /** To the first block that may have a user key at or above `target`. @returns false on failure */
  bool Seek(const rocksdb::Slice& target);
  /** @returns false on failure */
  bool Next();

  /** nullptr after the last block. */
  const TableBlock* block() const { return block_.get(); }
  /** No user key of the block is above it. */
  const rocksdb::Slice& bound() const { return path_.back().child().bound; }

 private:
  using Shared = std::shared_ptr<const TableBlock>;
  struct Place {
    Shared index;
    size_t at;
    const TableBlock::Child& child() const { return index->children[at]; }
  };

  bool Descend(const rocksdb::Slice& target);
  Shared Root();
  Shared Child(const Place& parent, bool isIndex);
  std::shared_ptr<TableBlock> ReadBlock(uint64_t offset, uint64_t bytes, rocksdb::ChecksumType checksum, bool isIndex);
  bool ParseIndex(TableBlock* index) const;
  bool Read(uint64_t offset, size_t bytes, rocksdb::Slice* found);

  const Engine& engine_;
  const TableFile& file_;
  rocksdb::Cache& cache_;
  const bool fillsCache_;
  const size_t indexLevels_;
  /** Opened at the first block that is not cached. */
  std::unique_ptr<rocksdb::FSRandomAccessFile> opened_;
  std::string scratch_;
  /** From the root to the index block that lists the current block. */
  std::vector<Place> path_;
  Shared block_;
};

}  // namespace karst
