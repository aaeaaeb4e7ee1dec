// Rows that end by themselves: how many there are in files, and when they end, without reading the files.
#pragma once
#include <rocksdb/table_properties.h>

#include <cstdint>
#include <memory>
#include <string>

#include "engine.h"

namespace karst {

/** Notes in each new file of CF default when its rows expire. */
std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> NewExpiryCollectorFactory();

/** Sums over all files that touch a range, whole files each. Expired rows count late (an eighth of their time), never early. */
struct ExpiryEstimate {
  uint64_t rows = 0;
  uint64_t bytes = 0;
  uint64_t deletions = 0;
  uint64_t expiredRows = 0;
  uint64_t expiredBytes = 0;
  /** Bytes that expired in (since, until]. */
  uint64_t freshBytes = 0;
};

/**
 * Looks at what is in memory anyway: no disk. Times are seconds since 1970. Where a file is damaged nothing is known: all zero,
 * and whoever reads its rows hears of it.
 */
ExpiryEstimate EstimateExpired(const Engine& engine, const std::string& start, const std::string& end, uint64_t since, uint64_t until);

}  // namespace karst
