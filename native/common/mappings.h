// The process's memory mappings, from /proc/self/maps.
#pragma once
#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <string>
#include <string_view>
#include <vector>

namespace karst {

struct Mapping {
  uint64_t start;
  uint64_t end;
  /** Private, readable and writable, and not backed by a file. */
  bool isAnonymousData;
};

/** In address order. Empty if the file cannot be read. */
inline std::vector<Mapping> ReadMappings() {
  std::vector<Mapping> mappings;
  std::ifstream maps("/proc/self/maps");
  for (std::string line; std::getline(maps, line);) {
    char* rest = nullptr;
    const uint64_t start = std::strtoull(line.c_str(), &rest, 16);
    if (*rest != '-') break;
    const uint64_t end = std::strtoull(rest + 1, &rest, 16);
    mappings.push_back({start, end, std::string_view(rest).rfind(" rw-p 00000000 00:00 0", 0) == 0});
  }
  return mappings;
}

}  // namespace karst
