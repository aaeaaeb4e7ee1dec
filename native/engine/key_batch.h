// Divides a read of many keys into slices, each a request of its own, and joins their results.
#pragma once
#include <rocksdb/slice.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "../common/errors.h"

namespace karst {

/** The part of a read that differs between its slices. */
struct ReadInput {
  /** A key, packed keys, the start of a range, or a packed read of records. */
  rocksdb::Slice bytes;
  size_t count = 0;
  uint64_t bytesMax = 0;
};

/** The formats are those of LAYOUT.md and src/mvcc/LAYOUT.md. A batch borrows the bytes of its input. */
class KeyBatch {
 public:
  enum class Format : uint8_t { kNone, kValues, kRows, kPrefetch };

  /** What the scheduler needs to know of a read. It takes constant time. */
  struct Outline {
    Format format = Format::kNone;
    /** 0 for a read without a list of keys. */
    size_t keys = 0;
    /** The first key, or the start of a scan. */
    rocksdb::Slice firstKey;
    /** Where the keys begin. */
    size_t headerBytes = 0;
    /** It reads for a change feed or a backup. */
    bool isBackground = false;
  };
  static Outline OfValues(const ReadInput& input);
  static Outline OfRecords(const rocksdb::Slice& request);

  /** @returns nullptr unless the input is a well-formed list of keys */
  static std::unique_ptr<KeyBatch> Parse(const ReadInput& input, const Outline& outline);

  /** The keys that have been read, and those that have not. */
  size_t keysRead() const { return keysRead_; }
  size_t keysLeft() const { return offsets_.size() - 1 - keysRead_; }
  size_t resultBytes() const { return body_.size() + commitTimestamps_.size() + errors_.size(); }

  /** A request for the keys [first, first + count). @param buffer  may hold the request's bytes afterwards */
  ReadInput SliceOf(size_t first, size_t count, std::string* buffer) const;
  /** Adds the result of the slice of the next `count` keys. */
  Failure Add(size_t count, const rocksdb::Slice& result);
  /** Every key has been read, or the result is full. */
  bool isComplete() const { return isFull_ || keysLeft() == 0; }
  std::string TakeResult();

 private:
  KeyBatch(const ReadInput& input, const Outline& outline);
  size_t AddValues(const rocksdb::Slice& result);
  size_t AddRows(const rocksdb::Slice& result);

  const ReadInput input_;
  const Format format_;
  const uint64_t bytesMax_;
  /** Of each key in the input, and of the end of the last one. */
  std::vector<size_t> offsets_;
  size_t keysRead_ = 0;
  /** The bytes that count against `bytesMax_`. */
  uint64_t bytes_ = 0;
  bool isFull_ = false;

  /** Space for the result's header, and then its values, rows or prefetched keys. */
  std::string body_;
  std::string commitTimestamps_;
  std::string errors_;
  uint32_t rowCount_ = 0;
  uint32_t errorCount_ = 0;
  uint32_t versions_ = 0;
};

}  // namespace karst
