// The work on ranges that may read table files, and so runs on a read thread or on the stager's.
#pragma once
#include <rocksdb/options.h>

#include <string>

#include "engine.h"

namespace karst {

/** @param request  packed keys, three for each range: its family as one byte, start and end @param answer  f64 bytes and rows of each */
Failure EstimateRanges(Engine& engine, const std::string& request, size_t keyCount, std::string* answer);

/** Reads up to 2 MiB of rows. @param middle  stays empty if the range has fewer than two keys */
Failure FindMiddle(Engine& engine, const rocksdb::ReadOptions& options, rocksdb::ColumnFamilyHandle* family, const std::string& start,
                   const std::string& end, std::string* middle);

/** Deletes the files within [first, last], and invalidates the caches. @returns Incomplete while a damaged file remains */
rocksdb::Status DropDamagedFiles(Engine& engine, rocksdb::ColumnFamilyHandle* family, const std::string& first, const std::string& last);

}  // namespace karst
