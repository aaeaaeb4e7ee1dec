// The table property `karst.versions` (LAYOUT.md): how many of a file's MVCC versions are obsolete, and since when.
#pragma once
#include <rocksdb/table_properties.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <memory>

#include "../engine/file_tree.h"

namespace karst {

/** Counts of versioned rows. It is stored as it is laid out in memory. */
struct VersionCounts {
  uint64_t rows = 0;
  uint64_t deletes = 0;
  /** Versions that a newer one in this file hides, and Lock, Rollback and Delete records. */
  uint64_t hidden = 0;
  /** When the first and the last of them became obsolete. */
  uint64_t hiddenFromMs = UINT64_MAX;
  uint64_t hiddenToMs = 0;
  uint64_t newestMs = 0;

  void Hide(uint64_t sinceMs) {
    hidden++;
    hiddenFromMs = std::min(hiddenFromMs, sinceMs);
    hiddenToMs = std::max(hiddenToMs, sinceMs);
  }

  /** Assumes that they became obsolete at an even pace. */
  uint64_t HiddenAt(uint64_t ms) const {
    if (hidden == 0 || ms < hiddenFromMs) return 0;
    if (ms >= hiddenToMs) return hidden;
    return static_cast<uint64_t>(static_cast<double>(hidden) * static_cast<double>(ms - hiddenFromMs) /
                                 static_cast<double>(hiddenToMs - hiddenFromMs));
  }
};

/** Bytes of versioned rows. Stored after the two keys; files of older releases lack it. */
struct RowSizes {
  /** Of the rows that VersionCounts::hidden counts. */
  uint64_t hiddenBytes = 0;
  /** Hidden rows that may keep a long value alive in CF default: Puts without a short value, and Deletes. */
  uint64_t hiddenLong = 0;
  /** A histogram of rows: bucket i has those of 2^i bytes or more. */
  struct Bucket {
    uint64_t rows = 0;
    uint64_t bytes = 0;
  };
  std::array<Bucket, 24> buckets;

  void Add(uint64_t rows, uint64_t bytes) {
    if (rows == 0) return;
    Bucket& bucket = buckets[std::min<size_t>(buckets.size() - 1, static_cast<size_t>(63 - __builtin_clzll(bytes / rows | 1)))];
    bucket.rows += rows;
    bucket.bytes += bytes;
  }

  /** Adds the histogram of `other`. */
  void Add(const RowSizes& other) {
    for (const Bucket& bucket : other.buckets) Add(bucket.rows, bucket.bytes);
  }

  /** Bytes of the `rows` largest rows. */
  double Largest(double rows) const {
    double bytes = 0;
    for (auto bucket = buckets.rbegin(); bucket != buckets.rend() && rows > 0; ++bucket) {
      if (bucket->rows > 0) bytes += static_cast<double>(bucket->bytes) * std::min(1.0, rows / static_cast<double>(bucket->rows));
      rows -= static_cast<double>(bucket->rows);
    }
    return bytes;
  }

  double Total() const { return Largest(static_cast<double>(UINT64_MAX)); }
};

struct VersionNotes {
  VersionCounts counts;
  RowSizes sizes;

  /** The share of the hidden versions that became obsolete in (sinceMs, untilMs]. */
  double ShareHiddenBetween(uint64_t sinceMs, uint64_t untilMs) const {
    if (counts.hidden == 0 || untilMs <= sinceMs) return 0;
    const uint64_t before = sinceMs == 0 ? 0 : counts.HiddenAt(sinceMs);
    return static_cast<double>(counts.HiddenAt(untilMs) - before) / static_cast<double>(counts.hidden);
  }
};

/** Writes the property into each new file of CF default or CF write. */
std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> NewVersionNotesFactory(size_t family);

/** All counts are 0 if the file has no versioned rows, or no such property. */
VersionNotes VersionNotesOf(const TableFile& file);

}  // namespace karst
