#include "table_blocks.h"

#include <rocksdb/cache.h>
#include <zstd.h>

#include <algorithm>
#include <array>

#include "../common/bytes.h"
#include "../common/varint.h"
#include "../engine/table_format.h"
#include "empty_ranges.h"

#if KARST_ROCKS_VERSION >= 800
#include <rocksdb/advanced_cache.h>
#endif

// RocksDB's library brings it. It is weak, so that the addon loads without it, and then leaves such blocks to RocksDB.
extern "C" __attribute__((weak)) int LZ4_decompress_safe(const char* from, char* to, int size, int capacity);  // NOLINT(readability-identifier-naming)

namespace karst {
namespace table_blocks {
namespace {

using rocksdb::Slice;
using SharedBlock = std::shared_ptr<const TableBlock>;

constexpr uint64_t kBlockBytesMax = uint64_t{16} << 20U;
/** In the cache, the root of a file's index has this in place of its offset. */
constexpr uint64_t kRootOffset = UINT64_MAX;

/** 0 for an unknown kind of index. */
size_t IndexLevelsOf(const TableFile& file) {
  const std::string* type = file.Property("rocksdb.block.based.table.index.type");
  if (type == nullptr || type->size() != sizeof(uint32_t)) return 0;
  const auto kind = Load<uint32_t>(type->data());
  if (kind == rocksdb::BlockBasedTableOptions::kTwoLevelIndexSearch) return 2;
  return kind == rocksdb::BlockBasedTableOptions::kBinarySearch ? 1 : 0;
}

rocksdb::Cache& BlockCacheOf(const Engine& engine) {
  std::atomic<rocksdb::Cache*>& known = engine.scans().blockCache();
  if (known == nullptr) {
    const rocksdb::Options options = engine.db()->GetOptions(engine.families()[kFamilyWrite]);
    known = options.table_factory->GetOptions<rocksdb::BlockBasedTableOptions>()->block_cache.get();
  }
  return *known;
}

/** A block's key in the engine's cache. File numbers are never reused, and RocksDB's own keys have 16 bytes. */
class BlockKey {
 public:
  BlockKey(const TableFile& file, uint64_t offset) {
    Store(bytes_.data(), file.number);
    Store(bytes_.data() + sizeof(uint64_t), offset);
  }

  SharedBlock Find(rocksdb::Cache& cache) const {
    rocksdb::Cache::Handle* handle = cache.Lookup(key());
    if (handle == nullptr) return nullptr;
    SharedBlock block = *static_cast<const SharedBlock*>(cache.Value(handle));
    cache.Release(handle);
    return block;
  }

  /** Without a handle, the cache takes the value even if it has no space. */
  void Insert(rocksdb::Cache& cache, const SharedBlock& block, rocksdb::Cache::Priority priority) const {
    const size_t charge = sizeof(TableBlock) + block->size + TableBlock::kPaddingBytes + block->children.capacity() * sizeof(TableBlock::Child);
    void* value = std::make_unique<SharedBlock>(block).release();
#if KARST_ROCKS_VERSION >= 710
    static const rocksdb::Cache::CacheItemHelper helper(rocksdb::CacheEntryRole::kMisc,
                                                        [](void* held, rocksdb::MemoryAllocator*) { Delete(held); });
    cache.Insert(key(), value, &helper, charge, nullptr, priority).PermitUncheckedError();
#else
    cache.Insert(key(), value, charge, [](const Slice&, void* held) { Delete(held); }, nullptr, priority).PermitUncheckedError();
#endif
  }

 private:
  static void Delete(void* held) { std::default_delete<SharedBlock>()(static_cast<SharedBlock*>(held)); }
  Slice key() const { return {bytes_.data(), bytes_.size()}; }
  std::array<char, 2 * sizeof(uint64_t) + 1> bytes_{};
};

bool Uncompress(Slice stored, char type, TableBlock* block) {
  uint64_t size = stored.size();
  if (type != rocksdb::kNoCompression && (!TakeVarint(&stored, &size) || size > kBlockBytesMax)) return false;
  block->bytes = std::make_unique_for_overwrite<char[]>(size + TableBlock::kPaddingBytes);
  block->size = size;
  char* const to = block->bytes.get();
  std::memset(to + size, 0, TableBlock::kPaddingBytes);
  if (type == rocksdb::kNoCompression) {
    std::memcpy(to, stored.data(), size);
    return true;
  }
  if (type == rocksdb::kZSTD) {
    static thread_local const std::unique_ptr<ZSTD_DCtx, size_t (*)(ZSTD_DCtx*)> context(ZSTD_createDCtx(), ZSTD_freeDCtx);
    return context != nullptr && ZSTD_decompressDCtx(context.get(), to, size, stored.data(), stored.size()) == size;
  }
  return type == rocksdb::kLZ4Compression && &LZ4_decompress_safe != nullptr &&
         LZ4_decompress_safe(stored.data(), to, static_cast<int>(stored.size()), static_cast<int>(size)) == static_cast<int>(size);
}

bool FindRestarts(TableBlock* block) {
  const std::optional<std::string_view> entries = EntriesOfBlock({block->bytes.get(), block->size});
  if (!entries.has_value()) return false;
  block->entriesEnd = entries->data() + entries->size();
  block->restarts = (block->size - entries->size()) / sizeof(uint32_t) - 1;
  return block->restarts > 0;
}

}  // namespace
}  // namespace table_blocks

TableBlocks::TableBlocks(const Engine& engine, const TableFile& file, bool fillsCache)
    : engine_(engine), file_(file), cache_(table_blocks::BlockCacheOf(engine)), fillsCache_(fillsCache),
      indexLevels_(table_blocks::IndexLevelsOf(file)) {}

bool TableBlocks::CanRead(const TableFile& file) {
  return table_blocks::IndexLevelsOf(file) > 0 && file.properties->num_range_deletions == 0 &&
         file.properties->index_value_is_delta_encoded != 0 && CanVerifyBlocks();
}

bool TableBlocks::Seek(const rocksdb::Slice& target) {
  path_.clear();
  return Descend(target);
}

bool TableBlocks::Next() {
  path_.back().at++;
  return Descend({});
}

/** Completes the path. Each new index block is entered at its first child that may have `target` or a higher key. */
bool TableBlocks::Descend(const rocksdb::Slice& target) {
  block_ = nullptr;
  for (;;) {
    if (!path_.empty() && path_.back().at == path_.back().index->children.size()) {
      path_.pop_back();
      if (path_.empty()) return true;
      path_.back().at++;
    } else if (path_.size() == indexLevels_) {
      block_ = Child(path_.back(), false);
      return block_ != nullptr;
    } else {
      Shared index = path_.empty() ? Root() : Child(path_.back(), true);
      if (index == nullptr) return false;
      const auto isBefore = [&target](const TableBlock::Child& child) { return child.bound.compare(target) < 0; };
      const auto at = std::partition_point(index->children.begin(), index->children.end(), isBefore) - index->children.begin();
      path_.push_back({std::move(index), static_cast<size_t>(at)});
    }
  }
}

TableBlocks::Shared TableBlocks::Root() {
  using namespace table_blocks;
  const BlockKey key(file_, kRootOffset);
  if (Shared cached = key.Find(cache_)) return cached;
  rocksdb::Slice tail;
  if (file_.bytes < kTableFooterBytes || !Read(file_.bytes - kTableFooterBytes, kTableFooterBytes, &tail)) return nullptr;
  const std::optional<TableFooter> footer = ParseTableFooter(tail.ToStringView());
  if (!footer.has_value() || footer->version != kTableFormatVersion) return nullptr;
  const rocksdb::ChecksumType checksum = footer->checksum;
  if (checksum != rocksdb::kXXH3 && checksum != rocksdb::kCRC32c) return nullptr;
  std::string_view positions = footer->positions;
  std::array<uint64_t, 4> numbers{};
  if (!std::all_of(numbers.begin(), numbers.end(), [&positions](uint64_t& number) { return TakeVarint(&positions, &number); })) return nullptr;
  Shared root = ReadBlock(numbers[2], numbers[3], checksum, true);
  if (root != nullptr) key.Insert(cache_, root, rocksdb::Cache::Priority::HIGH);
  return root;
}

TableBlocks::Shared TableBlocks::Child(const Place& parent, bool isIndex) {
  const TableBlock::Child& child = parent.child();
  const table_blocks::BlockKey key(file_, child.offset);
  if (Shared cached = key.Find(cache_)) return cached;
  Shared block = ReadBlock(child.offset, child.bytes, parent.index->checksum, isIndex);
  if (block != nullptr && (isIndex || fillsCache_)) key.Insert(cache_, block, rocksdb::Cache::Priority::LOW);
  return block;
}

std::shared_ptr<TableBlock> TableBlocks::ReadBlock(uint64_t offset, uint64_t bytes, rocksdb::ChecksumType checksum, bool isIndex) {
  using namespace table_blocks;
  rocksdb::Slice stored;
  if (offset > file_.bytes || bytes > kBlockBytesMax || !Read(offset, bytes + kBlockTrailerBytes, &stored)) return nullptr;
  if (!IsBlockIntact(stored.ToStringView(), checksum)) return nullptr;
  auto block = std::make_shared<TableBlock>();
  block->checksum = checksum;
  if (!Uncompress({stored.data(), bytes}, stored[bytes], block.get()) || !FindRestarts(block.get())) return nullptr;
  return !isIndex || ParseIndex(block.get()) ? block : nullptr;
}

/** Each entry is a restart point: 0 shared bytes, the key's length, the key, and the child's offset and size. */
bool TableBlocks::ParseIndex(TableBlock* index) const {
  const size_t tagBytes = file_.properties->index_key_is_user_key != 0 ? 0 : kEntryTagBytes;
  rocksdb::Slice rest(index->bytes.get(), static_cast<size_t>(index->entriesEnd - index->bytes.get()));
  index->children.reserve(index->restarts);
  while (!rest.empty()) {
    uint64_t shared = 0;
    uint64_t keyBytes = 0;
    if (!TakeVarint(&rest, &shared) || !TakeVarint(&rest, &keyBytes) || shared != 0 || keyBytes < tagBytes || keyBytes > rest.size()) return false;
    TableBlock::Child& child = index->children.emplace_back();
    child.bound = {rest.data(), keyBytes - tagBytes};
    rest.remove_prefix(keyBytes);
    if (!TakeVarint(&rest, &child.offset) || !TakeVarint(&rest, &child.bytes)) return false;
  }
  return index->children.size() == index->restarts;
}

/** @param found  is valid until the next read */
bool TableBlocks::Read(uint64_t offset, size_t bytes, rocksdb::Slice* found) {
  if (opened_ == nullptr && !engine_.env()->GetFileSystem()->NewRandomAccessFile(file_.path, {}, &opened_, nullptr).ok()) return false;
  if (scratch_.size() < bytes) scratch_.resize(bytes);
  return opened_->Read(offset, bytes, {}, found, scratch_.data(), nullptr).ok() && found->size() == bytes;
}

}  // namespace karst
