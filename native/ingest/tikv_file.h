// Reads an SST file of a TiKV backup, rewrites its keys, and converts its rows to karst's.
#pragma once
#include <atomic>
#include <cstdint>
#include <string>

#include "conversion_step.h"
#include "row_files.h"

namespace karst::ingest {

/** TikvFile in src/meta/files/tikv-file.ts describes the fields. */
struct TikvFile {
  enum Format : uint8_t { kWrite = 0, kLongValues = 1, kRawV1 = 2, kRawV1Ttl = 3, kRawV2 = 4 };
  std::string path;
  std::string oldPrefix;
  std::string newPrefix;
  std::string start;
  std::string end;
  std::string storedPrefix;
  std::string reservedPrefix;
  std::string regionEnd;
  /** `nextKey` of the previous step; empty for the first. */
  std::string resumeKey;
  Format format = kWrite;
  bool hasPlainKeys = false;
  bool isEndExclusive = false;
  uint64_t newTs = 0;
  uint64_t keyBytesMax = 0;
  uint64_t valueBytesMax = 0;
};

/** @param range  gets the step's first and last key after the rewrite, in TiKV's form; both are empty if it added no row */
rocksdb::Status ConvertTikvFile(const TikvFile& file, const std::atomic<bool>& isStopping, RowFileWriter* writer,
                                ConversionStep* step, Fields* range);

}  // namespace karst::ingest
