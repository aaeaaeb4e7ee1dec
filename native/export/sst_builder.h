// SST files in memory, with the table options and properties that TiKV gives its backup files.
#pragma once
#include <rocksdb/env.h>
#include <rocksdb/sst_file_writer.h>

#include <cstdint>
#include <memory>
#include <string>

namespace karst::exporting {

struct Compression {
  rocksdb::CompressionType type = rocksdb::kZSTD;
  /** 0: the algorithm's default. */
  int level = 0;
};

class SstBuilder {
 public:
  /** @param hasCommitRecords  the rows are those of CF write, with one version of each key */
  SstBuilder(Compression compression, bool hasCommitRecords) : compression_(compression), hasCommitRecords_(hasCommitRecords) {}

  /** Keys must ascend. */
  rocksdb::Status Put(const rocksdb::Slice& key, const rocksdb::Slice& value);
  /** @param bytes  stays empty if the file has no rows */
  rocksdb::Status Finish(std::string* bytes);

 private:
  rocksdb::Status Open();

  const Compression compression_;
  const bool hasCommitRecords_;
  std::string bytes_;
  std::unique_ptr<rocksdb::Env> memory_;
  std::unique_ptr<rocksdb::SstFileWriter> writer_;
};

/** Reads a whole file, and verifies its checksums. @param rows  each as u32 key length, u32 value length, key, value */
rocksdb::Status ReadSst(const rocksdb::Slice& file, size_t bytesMax, std::string* rows);

}  // namespace karst::exporting
