// The RocksDB that the addon is compiled against.
#pragma once
#include <rocksdb/version.h>

/** 708 is RocksDB 7.8. The macro is for code that does not compile on every version. */
#define KARST_ROCKS_VERSION (100 * ROCKSDB_MAJOR + ROCKSDB_MINOR)

namespace karst {

constexpr int kRocksVersion = KARST_ROCKS_VERSION;
static_assert(kRocksVersion >= 708, "karst needs RocksDB 7.8 or later");

}  // namespace karst
