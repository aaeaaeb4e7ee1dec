// Unsigned varints, as in protobuf, RocksDB and TiDB.
#pragma once
#include <cstddef>
#include <cstdint>

namespace karst {

/**
 * Removes a varint from the front of a `rocksdb::Slice` or a `std::string_view`.
 * @returns false if it is cut off or exceeds 64 bits
 */
template <typename Bytes>
inline bool TakeVarint(Bytes* input, uint64_t* value) {
  *value = 0;
  for (size_t at = 0; at < input->size() && at < 10; at++) {
    const uint64_t byte = static_cast<uint8_t>((*input)[at]);
    *value |= (byte & 0x7fU) << (7 * at);
    if (byte >= 0x80) continue;
    input->remove_prefix(at + 1);
    return at < 9 || byte <= 1;
  }
  return false;
}

}  // namespace karst
