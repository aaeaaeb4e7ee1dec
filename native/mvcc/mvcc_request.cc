#include "mvcc_request.h"

#include <algorithm>

namespace karst {
namespace {

constexpr size_t kHeaderBytes = 36;

bool TakeTimestamps(Slice* from, uint32_t count, std::vector<uint64_t>* list) {
  if (count > from->size() / kTimestampBytes) return false;
  list->reserve(count);
  for (uint32_t i = 0; i < count; i++) list->push_back(Load<uint64_t>(from->data() + i * kTimestampBytes));
  std::sort(list->begin(), list->end());
  from->remove_prefix(count * kTimestampBytes);
  return true;
}

}  // namespace

bool ReadRequest::Parse(const uint8_t* data, size_t size) {
  if (!ParseHeader({reinterpret_cast<const char*>(data), size})) return false;
  Slice lists(reinterpret_cast<const char*>(data) + kHeaderBytes, size - kHeaderBytes);
  return TakeTimestamps(&lists, Load<uint32_t>(data + 28), &resolved) && TakeTimestamps(&lists, Load<uint32_t>(data + 32), &committed);
}

bool ReadRequest::ParseHeader(const Slice& request) {
  const auto* data = reinterpret_cast<const uint8_t*>(request.data());
  const size_t size = request.size();
  if (size < kHeaderBytes) return false;
  kind = data[0];
  isolation = data[1];
  flags = Load<uint16_t>(data + kFlagsAt);
  bytesMax = Load<uint32_t>(data + kBytesMaxAt);
  ts = reinterpret_cast<const char*>(data + 8);
  count = Load<uint32_t>(data + kCountAt);
  keysMax = Load<uint32_t>(data + 20);
  sampleStep = Load<uint32_t>(data + 24);
  const uint64_t restAt = kHeaderBytes + (uint64_t{Load<uint32_t>(data + 28)} + Load<uint32_t>(data + 32)) * kTimestampBytes;
  if (restAt > size) return false;
  rest = Slice(request.data() + restAt, size - restAt);
  return kind >= kGet && kind <= kChanges && isolation <= kCommittedCheckTs;
}

}  // namespace karst
