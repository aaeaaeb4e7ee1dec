// Compactions cut their output files at the borders of regions. A replica that leaves can then drop its files instead of rewriting them.
#pragma once
#include <rocksdb/sst_partitioner.h>

#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

namespace karst {

/** Any thread may use it. A compaction keeps the borders that were set when it began. */
class RegionBorders {
 public:
  /** In ascending order. */
  using Keys = std::vector<std::string>;

  void Set(Keys keys);
  std::shared_ptr<const Keys> Get() const;

 private:
  mutable std::mutex mutex_;
  std::shared_ptr<const Keys> keys_ = std::make_shared<Keys>();
};

/**
 * @param fileBytesMin  a smaller file continues into the next region
 * @param others  makes further cuts
 */
std::shared_ptr<rocksdb::SstPartitionerFactory> NewBorderPartitionerFactory(std::shared_ptr<const RegionBorders> borders,
                                                                            uint64_t fileBytesMin,
                                                                            std::shared_ptr<rocksdb::SstPartitionerFactory> others);

}  // namespace karst
