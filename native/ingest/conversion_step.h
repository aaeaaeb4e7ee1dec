// A conversion runs in steps, so that the store can reserve disk space before each one.
#pragma once
#include <cstdint>
#include <string>

#include "row_files.h"

namespace karst::ingest {

/** The limit of one step, and the place at which the step reached it. */
struct ConversionStep {
  /** The size that the staged file may reach, as packed records. */
  uint64_t bytesMax = 0;
  /** The file size that the next row needs. 0: the conversion is complete. */
  uint64_t neededBytes = 0;
  /** The key at which the next step starts. */
  std::string nextKey;

  /** Whether the keys and values of a row fit. If not, the step must end before the row, and `key` is where the next one starts. */
  bool Admits(const RowFileWriter& file, const rocksdb::Slice& key, uint64_t rowBytes) {
    // An upper bound for the headers, timestamps and flags of a row's two records.
    constexpr uint64_t kRowOverheadBytes = 64;
    const uint64_t bytes = file.bytes() + rowBytes + kRowOverheadBytes;
    if (bytes <= bytesMax) return true;
    neededBytes = bytes;
    nextKey = key.ToString();
    return false;
  }
};

}  // namespace karst::ingest
