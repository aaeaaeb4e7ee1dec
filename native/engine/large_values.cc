#include "large_values.h"

#include "../common/bytes.h"
#include "../common/crc32c.h"

namespace karst {
namespace {

const char* const kLargeValuesProperty = "karst.large";
constexpr size_t kSmallValueBytesMax = 16 << 10;
/** The properties of all files stay in memory. A file with more large values gets no list. */
constexpr size_t kLargeValuesListedMax = 256;

class LargeValuesCollector : public rocksdb::TablePropertiesCollector {
 public:
  const char* Name() const override { return kLargeValuesProperty; }

  rocksdb::Status AddUserKey(const rocksdb::Slice& key, const rocksdb::Slice& value, rocksdb::EntryType, rocksdb::SequenceNumber, uint64_t) override {
    if (value.size() <= kSmallValueBytesMax || ++count_ > kLargeValuesListedMax) return {};
    const uint32_t hash = Crc32c(key.data(), key.size());
    hashes_.append(reinterpret_cast<const char*>(&hash), sizeof hash);
    return {};
  }

  rocksdb::Status Finish(rocksdb::UserCollectedProperties* properties) override {
    if (count_ <= kLargeValuesListedMax) (*properties)[kLargeValuesProperty] = hashes_;
    return {};
  }

  rocksdb::UserCollectedProperties GetReadableProperties() const override { return {}; }

 private:
  size_t count_ = 0;
  std::string hashes_;
};

class LargeValuesFactory : public rocksdb::TablePropertiesCollectorFactory {
 public:
  const char* Name() const override { return kLargeValuesProperty; }
  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context) override { return new LargeValuesCollector(); }
};

}  // namespace

std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> NewLargeValuesFactory() { return std::make_shared<LargeValuesFactory>(); }

LargeValue FindLargeValue(const FileTree& tree, const std::string& key) {
  const uint32_t hash = Crc32c(key.data(), key.size());
  bool isListed = false;
  bool lacksList = false;
  tree.ForEachOverlapping(0, key, key, [&](const TableFile& file) {
    const std::string* hashes = file.Property(kLargeValuesProperty);
    lacksList = lacksList || hashes == nullptr;
    if (hashes == nullptr) return;
    for (size_t at = 0; !isListed && at + sizeof hash <= hashes->size(); at += sizeof hash) isListed = Load<uint32_t>(hashes->data() + at) == hash;
  });
  if (isListed) return LargeValue::kListed;
  return lacksList ? LargeValue::kUnknown : LargeValue::kAbsent;
}

}  // namespace karst
