// Reads the SST files of `karst backup`, and stages their rows at a new timestamp.
#pragma once
#include <atomic>
#include <cstdint>
#include <string>

#include "conversion_step.h"
#include "version_writer.h"

namespace karst::ingest {

/** BackupFile in src/meta/files/staged-rows.ts describes the fields. */
struct BackupFile {
  std::string keysPath;
  /** Empty if the backup has no file of long values. */
  std::string valuesPath;
  std::string start;
  std::string end;
  uint64_t commitTs = 0;
  /** The keyspace that the rows move to, plus one. 0: they keep theirs. */
  uint64_t toKeyspace = 0;
};

/** @param resume  gets the first engine key at or above `file.end`, and stays empty if there is none */
rocksdb::Status AddBackupFile(const BackupFile& file, const RowRules& rules, const std::atomic<bool>& isStopping, RowFileWriter* writer,
                              ConversionStep* step, std::string* resume);

}  // namespace karst::ingest
