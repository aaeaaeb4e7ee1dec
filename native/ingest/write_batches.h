// Reads the batches of an ImportSST Write stream, which are protobuf messages, and stages their rows.
#pragma once
#include <cstdint>
#include <string>

#include "version_writer.h"

namespace karst::ingest {

/** KeyLayout in src/common/keys/key-codec.ts. An empty prefix stands for TiDB's unprefixed keys. */
struct KeyLayout {
  std::string prefix;
  bool isEncoded = false;
};

struct WrittenRows {
  uint64_t rows = 0;
  /** Of their stored keys and values. */
  uint64_t bytes = 0;
};

/** An upper bound on what `AddWriteBatch` adds to a file, as packed records. */
uint64_t RecordBytesMax(rocksdb::Slice batch, const KeyLayout& layout);

/** Makes the checks of src/gateway/import/staged-stream.ts. @param batch  an `import_sstpb.WriteBatch` */
rocksdb::Status AddWriteBatch(const rocksdb::Slice& batch, const KeyLayout& layout, const RowRules& rules, RowFileWriter* file,
                              WrittenRows* written);

}  // namespace karst::ingest
