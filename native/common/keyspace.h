// The keyspace of a stored key: the three bytes after its mode, `r` or `x`.
#pragma once
#include <cstddef>
#include <cstdint>
#include <string>

namespace karst {

inline bool HasKeyspace(const std::string& key) { return key.size() >= 4 && (key[0] == 'r' || key[0] == 'x'); }

inline void SetKeyspace(std::string* key, uint64_t keyspace) {
  for (size_t at = 3; at > 0; at--, keyspace >>= 8U) (*key)[at] = static_cast<char>(keyspace);
}

}  // namespace karst
