// RocksDB parses the properties block of a table before it verifies the block's checksum, and opens the table without its properties if
// that fails. Either can end in a failed assertion, which distributions leave enabled. So that checksum is verified before RocksDB's open.
#pragma once
#include <rocksdb/file_system.h>

#include <string>

namespace karst {

/** @returns Corruption if they or the footer's positions are damaged. Only block-based tables up to version 5 are checked. */
rocksdb::IOStatus CheckTableProperties(rocksdb::FileSystem& system, const std::string& path, const rocksdb::FSRandomAccessFile& file);
rocksdb::IOStatus CheckTableProperties(rocksdb::FileSystem& system, const std::string& path);

}  // namespace karst
