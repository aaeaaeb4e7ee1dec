// The work on ranges that may read table files, and so runs on a read thread or on the stager's.
#pragma once
#include <rocksdb/options.h>

#include <string>

#include "engine.h"

namespace karst {

/** @param request  packed keys, three for each range: its family as one byte, start and end @param answer  f64 bytes and rows of each */
Failure EstimateRanges(Engine& engine, const std::string& request, size_t keyCount, std::string* answer);

/**
 * Estimates the older rows that the records of a packed batch hide, from record number `first` on. It stops after a bounded amount of work.
 * @param allowance  f64: the lookups that it may spend on puts whose keys the files neither list nor rule out
 * @param answer  f64: the number of the record at which to resume, or 0 at the end; the change of the allowance; then the number, bytes and
 *                rows of each record that hides any
 */
Failure EstimateHidden(Engine& engine, const std::string& batch, size_t first, const std::string& allowance, std::string* answer);

/** Reads up to 2 MiB of rows. @param middle  stays empty if the range has fewer than two keys */
Failure FindMiddle(Engine& engine, const rocksdb::ReadOptions& options, rocksdb::ColumnFamilyHandle* family, const std::string& start,
                   const std::string& end, std::string* middle);

/** Deletes the files within [first, last], and invalidates the caches. @returns Incomplete while a damaged file remains */
rocksdb::Status DropDamagedFiles(Engine& engine, rocksdb::ColumnFamilyHandle* family, const std::string& first, const std::string& last);

}  // namespace karst
