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
  if (size < kHeaderBytes) return false;
  kind = data[0];
  isolation = data[1];
  flags = Load<uint16_t>(data + 2);
  bytesMax = Load<uint32_t>(data + 4);
  ts = reinterpret_cast<const char*>(data + 8);
  count = Load<uint32_t>(data + 16);
  keysMax = Load<uint32_t>(data + 20);
  sampleStep = Load<uint32_t>(data + 24);
  rest = Slice(reinterpret_cast<const char*>(data) + kHeaderBytes, size - kHeaderBytes);
  return kind >= kGet && kind <= kChanges && isolation <= kCommittedCheckTs && TakeTimestamps(&rest, Load<uint32_t>(data + 28), &resolved) &&
         TakeTimestamps(&rest, Load<uint32_t>(data + 32), &committed);
}

}  // namespace karst
