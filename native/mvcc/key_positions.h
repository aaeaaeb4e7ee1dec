// Positions between the keys of CF write and CF lock. An engine key is memcomparable, so none is a prefix of another.
#pragma once
#include <string>
#include <string_view>

#include "mvcc_record.h"

namespace karst {

/** The position that follows all versions of the key. The key itself is the position that precedes them. */
inline std::string PastVersions(const Slice& engineKey) {
  return engineKey.ToString().append(kTimestampBytes + 1, '\xff');
}

/** The engine key with which `bytes` begin, or all of them if they are only the beginning of one. */
inline Slice LeadingKey(const Slice& bytes) {
  for (size_t marker = kKeyGroup; marker < bytes.size(); marker += kKeyGroup + 1) {
    if (bytes[marker] != '\xff') return {bytes.data(), marker + 1};
  }
  return bytes;
}

/** Whether versions of one key may lie on both sides of `position`. */
inline bool DividesVersions(const Slice& position) {
  const std::string_view rest = position.ToStringView().substr(LeadingKey(position).size());
  return !rest.empty() && (rest.size() <= kTimestampBytes || rest.find_first_not_of('\xff') < kTimestampBytes);
}

}  // namespace karst
