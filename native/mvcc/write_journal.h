// The most recent keys that were written to one column family.
#pragma once
#include <rocksdb/slice.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <string>

#include "../common/bytes.h"

namespace karst {

/**
 * Lets a scan find out what was written after its snapshot. It fills two buffers in turn, so an entry costs one copy
 * and no allocation. Writes are identified by the numbers of WriteTracker. Not thread-safe.
 */
class WriteJournal {
 public:
  /** A key, or the range [start, end), whose empty end is no bound. */
  struct Entry {
    uint64_t write;
    rocksdb::Slice start;
    rocksdb::Slice end;
    bool isRange;
  };

  explicit WriteJournal(size_t bytesMax) : bufferBytes_(bytesMax / 2) {}

  void Add(const Entry& entry) {
    const size_t bytes = entry.start.size() + entry.end.size() + sizeof(Trailer);
    if (buffers_[0].size() + bytes > bufferBytes_) {
      dropped_ = lastOfOlder_;
      lastOfOlder_ = last_;
      buffers_[0].swap(buffers_[1]);
      buffers_[0].clear();
    }
    // Concurrent writes may arrive out of order. A number that is too high only invalidates more.
    last_ = std::max(last_, entry.write);
    if (bytes > bufferBytes_) return MissUpTo(last_);
    const Trailer trailer{last_, static_cast<uint32_t>(entry.start.size()),
                          entry.isRange ? static_cast<uint32_t>(entry.end.size()) : kNoEnd};
    std::string& buffer = buffers_[0];
    if (buffer.capacity() < bufferBytes_) buffer.reserve(bufferBytes_);
    buffer.append(entry.start.data(), entry.start.size()).append(entry.end.data(), entry.end.size());
    buffer.append(reinterpret_cast<const char*>(&trailer), sizeof trailer);
  }

  /** Writes up to this number may have happened without an entry. */
  void MissUpTo(uint64_t write) { dropped_ = lastOfOlder_ = last_ = std::max(last_, write); }

  bool HasAllAfter(uint64_t write) const { return write >= dropped_; }

  /** Visits the entries with a higher number than `write`, newest first. */
  template <typename Visit>
  void ForEachAfter(uint64_t write, const Visit& visit) const {
    for (const std::string& buffer : buffers_) {
      for (const char* at = buffer.data() + buffer.size(); at != buffer.data();) {
        const auto trailer = Load<Trailer>(at -= sizeof(Trailer));
        if (trailer.write <= write) return;
        const bool isRange = trailer.endBytes != kNoEnd;
        const size_t endBytes = isRange ? trailer.endBytes : 0;
        at -= trailer.startBytes + endBytes;
        visit(Entry{trailer.write, {at, trailer.startBytes}, {at + trailer.startBytes, endBytes}, isRange});
      }
    }
  }

  size_t bytes() const { return buffers_[0].capacity() + buffers_[1].capacity(); }

 private:
  /** Follows the keys of an entry. */
  struct Trailer {
    uint64_t write;
    uint32_t startBytes;
    uint32_t endBytes;
  };
  static constexpr uint32_t kNoEnd = UINT32_MAX;

  const size_t bufferBytes_;
  /** The newer one comes first. */
  std::array<std::string, 2> buffers_;
  /** The highest numbers of all entries, of the older buffer, and of the dropped entries. */
  uint64_t last_ = 0;
  uint64_t lastOfOlder_ = 0;
  uint64_t dropped_ = 0;
};

}  // namespace karst
