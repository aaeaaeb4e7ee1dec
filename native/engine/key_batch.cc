#include "key_batch.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <utility>

#include "../common/bytes.h"
#include "../mvcc/mvcc_reader.h"

namespace karst {
namespace {

constexpr size_t kValuesHeaderBytes = 8;
/** The two lengths before a row or an error. */
constexpr size_t kRowLengthsBytes = 8;
/** The parts and the two timestamps before a key of a prefetch. */
constexpr size_t kPrefetchLeadBytes = 20;

/** The header of the result of a get. */
struct RowsHeader {
  uint32_t rows;
  uint32_t rowBytes;
  uint32_t errors;
  uint32_t keysRead;
  uint32_t versions;
  uint32_t flags;
};

bool TakeBatchKey(KeyBatch::Format format, Slice* from, Slice* key) {
  const size_t leadBytes = format == KeyBatch::Format::kPrefetch ? kPrefetchLeadBytes : 0;
  if (from->size() < leadBytes) return false;
  from->remove_prefix(leadBytes);
  return TakeBytes(from, key);
}

}  // namespace

KeyBatch::Outline KeyBatch::OfValues(const ReadInput& input) {
  Outline outline;
  outline.format = Format::kValues;
  outline.keys = input.count;
  Slice rest = input.bytes;
  TakeBytes(&rest, &outline.firstKey);
  return outline;
}

KeyBatch::Outline KeyBatch::OfRecords(const Slice& request) {
  Outline outline;
  ReadRequest parsed;
  if (!parsed.ParseHeader(request)) return outline;
  if (parsed.kind == ReadRequest::kGet) outline.format = Format::kRows;
  if (parsed.kind == ReadRequest::kPrefetch) outline.format = Format::kPrefetch;
  if (outline.format != Format::kNone) outline.keys = parsed.count;
  outline.headerBytes = request.size() - parsed.rest.size();
  outline.isBackground = parsed.kind == ReadRequest::kNewer || parsed.kind == ReadRequest::kChanges || parsed.Has(ReadRequest::kOnce);
  TakeBatchKey(outline.format, &parsed.rest, &outline.firstKey);
  return outline;
}

KeyBatch::KeyBatch(const ReadInput& input, const Outline& outline)
    : input_(input), format_(outline.format),
      bytesMax_(format_ == Format::kValues ? input.bytesMax : Load<uint32_t>(input.bytes.data() + ReadRequest::kBytesMaxAt)) {
  if (format_ != Format::kPrefetch) body_.resize(format_ == Format::kValues ? kValuesHeaderBytes : sizeof(RowsHeader));
}

std::unique_ptr<KeyBatch> KeyBatch::Parse(const ReadInput& input, const Outline& outline) {
  if (outline.format == Format::kNone) return nullptr;
  std::unique_ptr<KeyBatch> batch(new KeyBatch(input, outline));
  Slice rest = input.bytes;
  rest.remove_prefix(outline.headerBytes);
  batch->offsets_.push_back(outline.headerBytes);
  for (size_t i = 0; i < outline.keys; i++) {
    if (Slice key; !TakeBatchKey(outline.format, &rest, &key)) return nullptr;
    batch->offsets_.push_back(input.bytes.size() - rest.size());
  }
  return batch;
}

ReadInput KeyBatch::SliceOf(size_t first, size_t count, std::string* buffer) const {
  const Slice keys(input_.bytes.data() + offsets_[first], offsets_[first + count] - offsets_[first]);
  const uint64_t bytesLeft = bytesMax_ - bytes_;
  if (format_ == Format::kValues) return {keys, count, bytesLeft};
  buffer->assign(input_.bytes.data(), offsets_[0]).append(keys.data(), keys.size());
  char* header = buffer->data();
  Store<uint32_t>(header + ReadRequest::kCountAt, static_cast<uint32_t>(count));
  Store<uint32_t>(header + ReadRequest::kBytesMaxAt, static_cast<uint32_t>(bytesLeft));
  if (first > 0) Store<uint16_t>(header + ReadRequest::kFlagsAt, Load<uint16_t>(header + ReadRequest::kFlagsAt) | ReadRequest::kContinued);
  return {*buffer, 0, 0};
}

Failure KeyBatch::Add(size_t count, const Slice& result) {
  size_t added = count;
  if (format_ == Format::kValues) added = AddValues(result);
  else if (format_ == Format::kRows) added = AddRows(result);
  else body_.append(result.data(), result.size());
  keysRead_ += added;
  isFull_ = added < count || bytes_ > bytesMax_;
  return format_ == Format::kPrefetch && body_.size() > kPrefetchBytesMax ? Failure::Of(PrefetchTooLarge()) : Failure();
}

/** @returns the keys that it has added */
size_t KeyBatch::AddValues(const Slice& result) {
  const auto count = Load<uint32_t>(result.data());
  const size_t bytes = result.size() - kValuesHeaderBytes - (count * sizeof(int32_t));
  // A slice exceeds its limit only with its first value, which is then its only one. Only the batch's first value may do so.
  if (keysRead_ > 0 && bytes_ + bytes > bytesMax_) return 0;
  bytes_ += bytes;
  body_.append(result.data() + kValuesHeaderBytes, result.size() - kValuesHeaderBytes);
  return count;
}

/** @returns the keys that it has added */
size_t KeyBatch::AddRows(const Slice& result) {
  const auto header = Load<RowsHeader>(result.data());
  const bool hasTimestamps = (Load<uint16_t>(input_.bytes.data() + ReadRequest::kFlagsAt) & ReadRequest::kCommitTs) != 0;
  const size_t timestampsAt = sizeof header + header.rowBytes;
  const size_t errorsAt = std::min(result.size(), timestampsAt + (hasTimestamps ? header.rows * kTimestampBytes : 0));
  body_.append(result.data() + sizeof header, header.rowBytes);
  commitTimestamps_.append(result.data() + timestampsAt, errorsAt - timestampsAt);
  errors_.append(result.data() + errorsAt, result.size() - errorsAt);
  bytes_ += header.rowBytes + (result.size() - errorsAt) - ((header.rows + header.errors) * kRowLengthsBytes);
  rowCount_ += header.rows;
  errorCount_ += header.errors;
  versions_ += header.versions;
  return header.keysRead;
}

std::string KeyBatch::TakeResult() {
  const auto keysRead = static_cast<uint32_t>(keysRead_);
  if (format_ == Format::kValues) {
    const std::array<uint32_t, 2> header{keysRead, keysLeft() > 0 ? 1U : 0U};
    std::memcpy(body_.data(), header.data(), sizeof header);
  } else if (format_ == Format::kRows) {
    const RowsHeader header{rowCount_, static_cast<uint32_t>(body_.size() - sizeof header), errorCount_, keysRead, versions_, 0};
    std::memcpy(body_.data(), &header, sizeof header);
    body_.append(commitTimestamps_).append(errors_);
  }
  return std::move(body_);
}

}  // namespace karst
