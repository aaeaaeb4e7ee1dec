#include "table_check.h"

#include <memory>
#include <optional>
#include <string_view>

#include "../common/bytes.h"
#include "../common/varint.h"
#include "table_format.h"

namespace karst {
namespace table_check {
namespace {

using rocksdb::IOStatus;

constexpr uint64_t kMetaBlockBytesMax = uint64_t{64} << 20U;

struct BlockPosition {
  uint64_t offset = 0;
  uint64_t size = 0;
};

/** @param block  uncompressed, with its trailer; it may be damaged */
std::optional<std::string_view> FindValue(std::string_view block, std::string_view wanted) {
  block.remove_suffix(kBlockTrailerBytes);
  block = EntriesOfBlock(block).value_or(std::string_view());
  std::string key;
  uint64_t shared = 0;
  uint64_t own = 0;
  uint64_t valueBytes = 0;
  while (TakeVarint(&block, &shared) && TakeVarint(&block, &own) && TakeVarint(&block, &valueBytes)) {
    if (shared > key.size() || own > block.size() || valueBytes > block.size() - own) break;
    key.erase(shared).append(block.substr(0, own));
    if (key == wanted) return block.substr(own, valueBytes);
    block.remove_prefix(own + valueBytes);
  }
  return std::nullopt;
}

class Table {
 public:
  Table(const std::string& path, const rocksdb::FSRandomAccessFile& file, uint64_t bytes) : path_(path), file_(file), bytes_(bytes) {}

  IOStatus Check() const {
    std::string tail;
    if (IOStatus status = Read(bytes_ - kTableFooterBytes, kTableFooterBytes, &tail); !status.ok()) return status;
    const std::optional<TableFooter> footer = ParseTableFooter(tail);
    if (!footer.has_value()) return IOStatus::OK();
    const rocksdb::ChecksumType type = footer->checksum;

    std::string_view positions = footer->positions;
    std::string metaindex;
    if (IOStatus status = ReadBlock(&positions, &metaindex); !status.ok()) return status;
    // The footer has no checksum, and RocksDB would allocate and read whatever it states for the index.
    if (!TakePosition(&positions).has_value()) return Damaged();
    auto position = FindValue(metaindex, "rocksdb.properties");
    if (!IsBlockIntact(metaindex, type) || !position.has_value()) return Damaged();

    std::string properties;
    if (IOStatus status = ReadBlock(&*position, &properties); !status.ok()) return status;
    if (IsBlockIntact(properties, type)) return IOStatus::OK();
    // An ingest of data format 1 wrote this number into the finished file, whose checksum covers zeros in its place.
    if (const auto number = FindValue(properties, "rocksdb.external_sst_file.global_seqno"); number && number->size() == sizeof(uint64_t)) {
      Store<uint64_t>(&properties[number->data() - properties.data()], 0);
    }
    if (!IsBlockIntact(properties, type)) return Damaged();
    return IOStatus::OK();
  }

 private:
  IOStatus Damaged() const { return IOStatus::Corruption("the table's footer or properties are damaged", path_); }

  IOStatus Read(uint64_t offset, size_t bytes, std::string* to) const {
    std::string scratch(bytes, '\0');
    rocksdb::Slice found;
    if (IOStatus status = file_.Read(offset, bytes, {}, &found, scratch.data(), nullptr); !status.ok()) return status;
    *to = found.ToString();
    if (to->size() != bytes) return Damaged();
    return IOStatus::OK();
  }

  /** @returns nothing if the block does not lie within the file */
  std::optional<BlockPosition> TakePosition(std::string_view* from) const {
    BlockPosition position;
    if (!TakeVarint(from, &position.offset) || !TakeVarint(from, &position.size)) return std::nullopt;
    if (position.offset > bytes_ || position.size > bytes_ - position.offset) return std::nullopt;
    return position;
  }

  IOStatus ReadBlock(std::string_view* positions, std::string* to) const {
    const auto position = TakePosition(positions);
    if (!position.has_value() || position->size > kMetaBlockBytesMax) return Damaged();
    return Read(position->offset, position->size + kBlockTrailerBytes, to);
  }

  const std::string& path_;
  const rocksdb::FSRandomAccessFile& file_;
  const uint64_t bytes_;
};

}  // namespace
}  // namespace table_check

rocksdb::IOStatus CheckTableProperties(rocksdb::FileSystem& system, const std::string& path, const rocksdb::FSRandomAccessFile& file) {
  uint64_t bytes = 0;
  rocksdb::IOStatus status = system.GetFileSize(path, {}, &bytes, nullptr);
  if (!status.ok() || bytes < kTableFooterBytes || !CanVerifyBlocks()) return status;
  return table_check::Table(path, file, bytes).Check();
}

rocksdb::IOStatus CheckTableProperties(rocksdb::FileSystem& system, const std::string& path) {
  std::unique_ptr<rocksdb::FSRandomAccessFile> file;
  const rocksdb::IOStatus status = system.NewRandomAccessFile(path, {}, &file, nullptr);
  return status.ok() ? CheckTableProperties(system, path, *file) : status;
}

}  // namespace karst
