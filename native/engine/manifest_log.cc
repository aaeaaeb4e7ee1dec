#include "manifest_log.h"

#include <algorithm>
#include <cstdint>
#include <string_view>
#include <utility>
#include <vector>

#include "../common/bytes.h"
#include "../common/crc32c.h"
#include "../common/varint.h"

namespace karst::manifest {
namespace {

constexpr size_t kLogBlockBytes = 32768;
/** A fragment's checksum (4 bytes), length (2) and type (1). The checksum covers the type and the data. */
constexpr size_t kFragmentHeaderBytes = 7;
constexpr size_t kLengthAt = 4;
constexpr size_t kTypeAt = 6;
enum FragmentType : char { kFull = 1, kFirst, kMiddle, kLast };

/** The tags of db/version_edit.h. */
enum Tag : uint64_t {
  kComparator = 1,
  kLogNumber = 2,
  kNextFileNumber = 3,
  kLastSequence = 4,
  kCompactCursor = 5,
  kDeletedFile = 6,
  kPreviousLogNumber = 9,
  kMinLogNumberToKeep = 10,
  kNewFile = 103,
  kColumnFamily = 200,
  kMaxColumnFamily = 203,
  /** A tag with this bit is followed by one length-prefixed field. */
  kIgnorable = 1U << 13U,
};
/** Ends the optional fields of a new file. */
constexpr uint64_t kEndOfFields = 1;

/** An internal key ends in 8 bytes: its type, and its sequence number. */
constexpr size_t kKeyFooterBytes = 8;
constexpr char kTypeRangeDeletion = 0x0f;
/** The highest type that RocksDB 7.8 accepts. karst writes no row of a higher one. */
constexpr char kKnownTypeMax = 0x16;

void SetChecksum(char* fragment) {
  const uint32_t crc = Crc32c(fragment + kTypeAt, size_t{1} + Load<uint16_t>(fragment + kLengthAt));
  Store<uint32_t>(fragment, ((crc >> 15U) | (crc << 17U)) + 0xa282ead8U);
}

/** Finds the types of the file bounds in one version edit. */
class EditReader {
 public:
  explicit EditReader(std::string_view edit) : edit_(edit), rest_(edit) {}

  /** @returns their offsets. It stops at any other tag, because those follow the new files of an edit. */
  std::vector<size_t> BoundTypes() && {
    for (uint64_t tag = 0; TakeVarint(&rest_, &tag) && SkipFields(tag);) {
    }
    return std::move(types_);
  }

 private:
  bool SkipFields(uint64_t tag) {
    switch (tag) {
      case kLogNumber:
      case kNextFileNumber:
      case kLastSequence:
      case kPreviousLogNumber:
      case kMinLogNumberToKeep:
      case kColumnFamily:
      case kMaxColumnFamily: return SkipNumbers(1);
      case kDeletedFile: return SkipNumbers(2);
      case kCompactCursor: return SkipNumbers(1) && SkipBytes(0);
      case kNewFile: return SkipNewFile();
      default: return (tag == kComparator || (tag & kIgnorable) != 0) && SkipBytes(0);
    }
  }

  /** The level, number and size, both bounds, both sequence numbers, and optional fields. */
  bool SkipNewFile() {
    if (!SkipNumbers(3) || !TakeBound() || !TakeBound() || !SkipNumbers(2)) return false;
    for (uint64_t field = 0; TakeVarint(&rest_, &field);) {
      if (field == kEndOfFields) return true;
      if (!SkipBytes(0)) break;
    }
    return false;
  }

  bool TakeBound() {
    if (!SkipBytes(kKeyFooterBytes)) return false;
    types_.push_back(edit_.size() - rest_.size() - kKeyFooterBytes);
    return true;
  }

  bool SkipNumbers(int count) {
    uint64_t number = 0;
    while (count > 0 && TakeVarint(&rest_, &number)) count--;
    return count == 0;
  }

  bool SkipBytes(size_t bytesMin) {
    uint64_t bytes = 0;
    if (!TakeVarint(&rest_, &bytes) || bytes < bytesMin || bytes > rest_.size()) return false;
    rest_.remove_prefix(bytes);
    return true;
  }

  const std::string_view edit_;
  std::string_view rest_;
  std::vector<size_t> types_;
};

/** Holds back the bytes of a record until it is complete. RocksDB syncs only after complete records. */
class PortableFile final : public rocksdb::FSWritableFileOwnerWrapper {
 public:
  using FSWritableFileOwnerWrapper::FSWritableFileOwnerWrapper;

  rocksdb::IOStatus Append(const rocksdb::Slice& data, const rocksdb::IOOptions& options, rocksdb::IODebugContext* debug) override {
    held_.append(data.data(), data.size());
    const size_t bytes = ConvertCompleteRecords();
    if (bytes == 0) return rocksdb::IOStatus::OK();
    rocksdb::IOStatus status = target()->Append({held_.data(), bytes}, options, debug);
    held_.erase(0, bytes);
    passedBytes_ += bytes;
    return status;
  }

  rocksdb::IOStatus Append(const rocksdb::Slice& data, const rocksdb::IOOptions& options, const rocksdb::DataVerificationInfo& /*check*/,
                           rocksdb::IODebugContext* debug) override {
    return Append(data, options, debug);
  }

 private:
  /** @returns their length, from the start of `held_` */
  size_t ConvertCompleteRecords() {
    size_t complete = 0;
    std::vector<char*> fragments;
    for (size_t at = 0;;) {
      if (const size_t rest = kLogBlockBytes - (passedBytes_ + at) % kLogBlockBytes; rest < kFragmentHeaderBytes) at += rest;
      if (at + kFragmentHeaderBytes > held_.size()) return complete;
      char* const fragment = &held_[at];
      at += kFragmentHeaderBytes + Load<uint16_t>(fragment + kLengthAt);
      if (at > held_.size()) return complete;
      fragments.push_back(fragment);
      if (fragment[kTypeAt] == kFirst || fragment[kTypeAt] == kMiddle) continue;
      Convert(std::exchange(fragments, {}));
      complete = at;
    }
  }

  static void Convert(const std::vector<char*>& fragments) {
    std::string edit;
    for (const char* fragment : fragments) edit.append(fragment + kFragmentHeaderBytes, Load<uint16_t>(fragment + kLengthAt));
    bool isChanged = false;
    for (const size_t at : EditReader(edit).BoundTypes()) {
      if (edit[at] <= kKnownTypeMax) continue;
      edit[at] = kTypeRangeDeletion;
      isChanged = true;
    }
    if (!isChanged) return;
    size_t at = 0;
    for (char* fragment : fragments) {
      at += edit.copy(fragment + kFragmentHeaderBytes, Load<uint16_t>(fragment + kLengthAt), at);
      SetChecksum(fragment);
    }
  }

  std::string held_;
  uint64_t passedBytes_ = 0;
};

}  // namespace

void AppendRecord(std::string* log, const std::string& record) {
  size_t at = 0;
  for (bool isFirst = true; isFirst || at < record.size(); isFirst = false) {
    if (const size_t rest = kLogBlockBytes - log->size() % kLogBlockBytes; rest < kFragmentHeaderBytes) log->append(rest, '\0');
    const size_t start = log->size();
    const size_t bytes = std::min(record.size() - at, kLogBlockBytes - start % kLogBlockBytes - kFragmentHeaderBytes);
    const bool isLast = at + bytes == record.size();
    log->append(kFragmentHeaderBytes, '\0').append(record, at, bytes);
    char* const fragment = &(*log)[start];
    Store<uint16_t>(fragment + kLengthAt, static_cast<uint16_t>(bytes));
    fragment[kTypeAt] = isFirst ? (isLast ? kFull : kFirst) : (isLast ? kLast : kMiddle);
    SetChecksum(fragment);
    at += bytes;
  }
}

std::unique_ptr<rocksdb::FSWritableFile> WithPortableBounds(std::unique_ptr<rocksdb::FSWritableFile> file) {
  return std::make_unique<PortableFile>(std::move(file));
}

}  // namespace karst::manifest
