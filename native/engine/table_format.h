// The layout of RocksDB's block-based table files, for the code that reads them without RocksDB's table reader.
#pragma once
#include <rocksdb/table.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

#include "../common/bytes.h"

namespace rocksdb {
/** Exported since 6.27, but declared only in an internal header. It is weak, so that a library without it still loads. */
__attribute__((weak)) uint32_t ComputeBuiltinChecksum(ChecksumType type, const char* data, size_t size);
}  // namespace rocksdb

namespace karst {

/** The format version that karst writes. Later ones have another footer. */
constexpr uint32_t kTableFormatVersion = 5;
/** The checksum type (1 byte), the positions of the metaindex and the index (40), the format version (4) and the magic number (8). */
constexpr size_t kTableFooterBytes = 53;
/** After each block: the compression type, and the checksum of the block with that byte. */
constexpr size_t kBlockTrailerBytes = 5;

struct TableFooter {
  uint32_t version = 0;
  rocksdb::ChecksumType checksum = rocksdb::kNoChecksum;
  /** Four varints and padding: the offset and the size of the metaindex, and then of the index. No checksum covers them. */
  std::string_view positions;
};

/**
 * @param footer  the last `kTableFooterBytes` of a file; they must outlive the result
 * @returns nothing unless it is a block-based table up to `kTableFormatVersion`
 */
inline std::optional<TableFooter> ParseTableFooter(std::string_view footer) {
  constexpr size_t kVersionAt = 41;
  constexpr size_t kMagicAt = 45;
  constexpr uint64_t kMagic = 0x88e241b785f4cff7;
  const auto version = Load<uint32_t>(&footer[kVersionAt]);
  if (Load<uint64_t>(&footer[kMagicAt]) != kMagic || version > kTableFormatVersion) return std::nullopt;
  return TableFooter{version, static_cast<rocksdb::ChecksumType>(footer[0]), footer.substr(1, kVersionAt - 1)};
}

inline bool CanVerifyBlocks() { return &rocksdb::ComputeBuiltinChecksum != nullptr; }

/** It needs `CanVerifyBlocks`. @param block  as it is stored, with its trailer */
inline bool IsBlockIntact(std::string_view block, rocksdb::ChecksumType type) {
  const size_t covered = block.size() - sizeof(uint32_t);
  // NOLINTNEXTLINE(bugprone-suspicious-stringview-data-usage)
  return rocksdb::ComputeBuiltinChecksum(type, block.data(), covered) == Load<uint32_t>(block.data() + covered);
}

/**
 * A block's entries are followed by the u32 offsets of those that hold their whole key, and by the u32 count of these restart points.
 * RocksDB flags other layouts in the high bits of the count, which then exceeds the block.
 * @param block  uncompressed, without its trailer; it may be damaged
 */
inline std::optional<std::string_view> EntriesOfBlock(std::string_view block) {
  if (block.size() < sizeof(uint32_t)) return std::nullopt;
  const uint64_t restartBytes = (uint64_t{Load<uint32_t>(block.data() + block.size() - sizeof(uint32_t))} + 1) * sizeof(uint32_t);
  if (restartBytes > block.size()) return std::nullopt;
  return block.substr(0, block.size() - restartBytes);
}

}  // namespace karst
