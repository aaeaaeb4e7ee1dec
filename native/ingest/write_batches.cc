#include "write_batches.h"

#include "../common/varint.h"
#include "../mvcc/mvcc_record.h"

namespace karst::ingest {
namespace {

using rocksdb::Status;

enum WireType : uint8_t { kVarint = 0, kFixed64 = 1, kBytes = 2, kFixed32 = 5 };

constexpr uint64_t TagOf(uint64_t field, WireType type) { return (field << 3U) | type; }

constexpr uint64_t kCommitTsTag = TagOf(1, kVarint);
constexpr uint64_t kPairTag = TagOf(2, kBytes);
constexpr uint64_t kKeyTag = TagOf(1, kBytes);
constexpr uint64_t kValueTag = TagOf(2, kBytes);
constexpr uint64_t kOpTag = TagOf(3, kVarint);

struct Field {
  uint64_t tag = 0;
  uint64_t number = 0;
  Slice bytes;
};

/** @returns false if the message is malformed */
bool TakeField(Slice* message, Field* field) {
  if (!TakeVarint(message, &field->tag)) return false;
  const uint64_t type = field->tag & 7U;
  if (type == kVarint) return TakeVarint(message, &field->number);
  uint64_t length = type == kFixed64 ? sizeof(uint64_t) : sizeof(uint32_t);
  if (type == kBytes ? !TakeVarint(message, &length) : type != kFixed64 && type != kFixed32) return false;
  if (length > message->size()) return false;
  field->bytes = Slice(message->data(), length);
  message->remove_prefix(length);
  return true;
}

Status Malformed() { return Status::InvalidArgument("a batch is not a valid WriteBatch message"); }

Status KeyTooLong(uint64_t bytes, uint64_t limit) {
  return Status::InvalidArgument("a key takes " + std::to_string(bytes) + " bytes when stored, at most " + std::to_string(limit));
}

class PairWriter {
 public:
  PairWriter(const KeyLayout& layout, const RowRules& rules, RowFileWriter* file, uint64_t commitTs)
      : layout_(layout), rules_(rules), file_(file), versions_(file, commitTs) {}

  Status Add(Slice pair, WrittenRows* written) {
    Slice key;
    Slice value;
    uint64_t op = 0;
    for (Field field; !pair.empty();) {
      if (!TakeField(&pair, &field)) return Malformed();
      if (field.tag == kKeyTag) key = field.bytes;
      else if (field.tag == kValueTag) value = field.bytes;
      else if (field.tag == kOpTag) op = field.number;
    }
    const Slice stored = StoredKey(key);
    if (!IsInLayout(stored)) return BadRow("is not in the keyspace of the stream's first key", key);
    if (op > 1) return Status::InvalidArgument("op " + std::to_string(op) + " is not supported: use Put or Delete");
    if (value.size() > rules_.valueBytesMax) return ValueTooLarge(key, value.size(), rules_.valueBytesMax);
    if (stored.size() > rules_.keyBytesMax) return KeyTooLong(stored.size(), rules_.keyBytesMax);
    EncodeKey(stored, &engineKey_);
    // No engine key is a prefix of another, so the timestamp behind the last one only makes an equal key compare as smaller.
    if (engineKey_ <= file_->lastKey(kCommits)) return BadRow("is not above the key before it: sort the keys", key);
    written->rows++;
    written->bytes += stored.size() + value.size();
    return op == 1 ? versions_.Delete(engineKey_) : versions_.Put(engineKey_, value);
  }

 private:
  Slice StoredKey(const Slice& key) {
    if (!layout_.isEncoded) return key;
    EncodeKey(key, &storedKey_);
    return storedKey_.insert(0, layout_.prefix);
  }

  bool IsInLayout(const Slice& stored) const {
    return layout_.prefix.empty() ? stored.starts_with("m") || stored.starts_with("t") : stored.starts_with(layout_.prefix);
  }

  const KeyLayout& layout_;
  const RowRules& rules_;
  RowFileWriter* const file_;
  VersionWriter versions_;
  std::string storedKey_;
  std::string engineKey_;
};

}  // namespace

uint64_t RecordBytesMax(Slice batch, const KeyLayout& layout) {
  // A record's header, its key's timestamp, and the fixed part of a commit record.
  constexpr uint64_t kRecordOverheadBytes = 32;
  // A longer value may get a record of its own.
  constexpr uint64_t kInlineValueBytesMax = 255;
  const auto encoded = [](uint64_t bytes) { return ((bytes / 8) + 1) * 9; };
  uint64_t total = 0;
  for (Field pair; TakeField(&batch, &pair);) {
    if (pair.tag != kPairTag) continue;
    uint64_t keyBytes = 0;
    uint64_t valueBytes = 0;
    for (Field field; TakeField(&pair.bytes, &field);) {
      if (field.tag == kKeyTag) keyBytes = field.bytes.size();
      else if (field.tag == kValueTag) valueBytes = field.bytes.size();
    }
    const uint64_t storedBytes = layout.isEncoded ? layout.prefix.size() + encoded(keyBytes) : keyBytes;
    total += ((valueBytes > kInlineValueBytesMax ? 2 : 1) * (encoded(storedBytes) + kRecordOverheadBytes)) + valueBytes;
  }
  return total;
}

Status AddWriteBatch(const Slice& batch, const KeyLayout& layout, const RowRules& rules, RowFileWriter* file, WrittenRows* written) {
  Field field;
  uint64_t commitTs = 0;
  // Protobuf allows the timestamp to follow the pairs.
  for (Slice rest = batch; !rest.empty();) {
    if (!TakeField(&rest, &field)) return Malformed();
    if (field.tag == kCommitTsTag) commitTs = field.number;
  }
  PairWriter pairs(layout, rules, file, commitTs);
  for (Slice rest = batch; TakeField(&rest, &field);) {
    if (field.tag != kPairTag) continue;
    if (commitTs == 0) return Status::InvalidArgument("commit_ts is 0: get a timestamp from PD");
    if (Status status = pairs.Add(field.bytes, written); !status.ok()) return status;
  }
  return Status::OK();
}

}  // namespace karst::ingest
