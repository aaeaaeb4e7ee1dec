#include "region_borders.h"

#include <algorithm>
#include <utility>

namespace karst {
namespace {

class BorderPartitioner : public rocksdb::SstPartitioner {
 public:
  BorderPartitioner(std::shared_ptr<const RegionBorders::Keys> borders, uint64_t fileBytesMin,
                    std::unique_ptr<rocksdb::SstPartitioner> others)
      : borders_(std::move(borders)), ahead_(borders_->begin()), fileBytesMin_(fileBytesMin), others_(std::move(others)) {}
  const char* Name() const override { return "karst.BorderPartitioner"; }
  bool CanDoTrivialMove(const rocksdb::Slice& /*smallest*/, const rocksdb::Slice& /*largest*/) override { return true; }

  rocksdb::PartitionerResult ShouldPartition(const rocksdb::PartitionerRequest& request) override {
    // Both keep a position, so both must see every key.
    const bool isCutByOthers = others_ != nullptr && others_->ShouldPartition(request) == rocksdb::kRequired;
    const bool isAtBorder = Crosses(*request.prev_user_key, *request.current_user_key);
    const bool isCut = isCutByOthers || (isAtBorder && request.current_output_file_size >= fileBytesMin_);
    return isCut ? rocksdb::kRequired : rocksdb::kNotRequired;
  }

 private:
  bool Crosses(const rocksdb::Slice& previous, const rocksdb::Slice& key) {
    const auto isReached = [&](const std::string& border) { return key.compare(border) >= 0; };
    if (ahead_ == borders_->end() || !isReached(*ahead_)) return false;
    ahead_ = std::partition_point(ahead_, borders_->end(), isReached);
    return previous.compare(ahead_[-1]) < 0;
  }

  const std::shared_ptr<const RegionBorders::Keys> borders_;
  /** The first border that the keys have not reached. */
  RegionBorders::Keys::const_iterator ahead_;
  const uint64_t fileBytesMin_;
  const std::unique_ptr<rocksdb::SstPartitioner> others_;
};

class BorderPartitionerFactory : public rocksdb::SstPartitionerFactory {
 public:
  BorderPartitionerFactory(std::shared_ptr<const RegionBorders> borders, uint64_t fileBytesMin,
                           std::shared_ptr<rocksdb::SstPartitionerFactory> others)
      : borders_(std::move(borders)), fileBytesMin_(fileBytesMin), others_(std::move(others)) {}
  const char* Name() const override { return "karst.BorderPartitioner"; }

  std::unique_ptr<rocksdb::SstPartitioner> CreatePartitioner(const rocksdb::SstPartitioner::Context& context) const override {
    // A compaction within level 0 is there to lower the number of files.
    if (context.output_level == 0) return nullptr;
    return std::make_unique<BorderPartitioner>(borders_->Get(), fileBytesMin_, others_->CreatePartitioner(context));
  }

 private:
  const std::shared_ptr<const RegionBorders> borders_;
  const uint64_t fileBytesMin_;
  const std::shared_ptr<rocksdb::SstPartitionerFactory> others_;
};

}  // namespace

void RegionBorders::Set(Keys keys) {
  auto shared = std::make_shared<const Keys>(std::move(keys));
  const std::lock_guard<std::mutex> lock(mutex_);
  keys_.swap(shared);
}

std::shared_ptr<const RegionBorders::Keys> RegionBorders::Get() const {
  const std::lock_guard<std::mutex> lock(mutex_);
  return keys_;
}

std::shared_ptr<rocksdb::SstPartitionerFactory> NewBorderPartitionerFactory(std::shared_ptr<const RegionBorders> borders,
                                                                            uint64_t fileBytesMin,
                                                                            std::shared_ptr<rocksdb::SstPartitionerFactory> others) {
  return std::make_shared<BorderPartitionerFactory>(std::move(borders), fileBytesMin, std::move(others));
}

}  // namespace karst
