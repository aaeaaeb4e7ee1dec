// RocksDB's MANIFEST: a log whose records are version edits. karst appends records to it, and keeps it readable for RocksDB 7.8.
#pragma once
#include <rocksdb/file_system.h>

#include <memory>
#include <string>

namespace karst::manifest {

/** Appends `record` in RocksDB's log format: blocks of 32 KiB, and fragments with a masked CRC-32C, a length and a type. */
void AppendRecord(std::string* log, const std::string& record);

/**
 * Wraps a new MANIFEST, so that it never gets a file bound that RocksDB 7.8 refuses.
 *
 * Since 8.1 a compaction can begin an output file where a range tombstone was truncated. The file's smallest key then has the type
 * kTypeMaxValid, which is meant for comparisons in memory, and whose number differs between versions (facebook/rocksdb#14122, reverted
 * by #14170). The wrapper stores kTypeRangeDeletion instead, as 7.8 does for such a file. Both types sort before every put and delete
 * with the same key and sequence number, so the bound includes the same rows.
 */
std::unique_ptr<rocksdb::FSWritableFile> WithPortableBounds(std::unique_ptr<rocksdb::FSWritableFile> file);

}  // namespace karst::manifest
