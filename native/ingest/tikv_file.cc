#include "tikv_file.h"

#include <algorithm>

#include "../common/bytes.h"
#include "../common/varint.h"
#include "../mvcc/mvcc_record.h"
#include "version_writer.h"

namespace karst::ingest {
namespace {

using rocksdb::Status;

/** TiKV stores every key behind this byte. */
constexpr char kDataPrefix = 'z';
constexpr size_t kExpiryBytes = 8;
/** The last byte of a raw value. karst has only the first flag. */
constexpr char kHasExpiry = 1;
constexpr char kIsDeleted = 2;

Slice WithoutTs(const Slice& key) { return {key.data(), key.size() - kTimestampBytes}; }

void AppendTs(uint64_t ts, std::string* to) {
  to->resize(to->size() + kTimestampBytes);
  Store<uint64_t>(to->data() + to->size() - kTimestampBytes, __builtin_bswap64(~ts));
}

class Converter {
 public:
  Converter(const TikvFile& file, RowFileWriter* writer, ConversionStep* step)
      : file_(file), writer_(writer), step_(step), hasTs_(file.format != TikvFile::kRawV1 && file.format != TikvFile::kRawV1Ttl),
        isPlain_(file.hasPlainKeys && hasTs_), start_(Bound(file.start)), end_(Bound(file.end)),
        previous_(std::max(writer->lastKey(kValues), writer->lastKey(kDeletes))) {}

  Status Run(const std::atomic<bool>& isStopping, Fields* range) {
    SstRows rows(writer_->engine());
    if (Status status = rows.Open(file_.path); !status.ok()) return status;
    *range = {"", ""};
    if (!file_.resumeKey.empty()) rows->Seek(file_.resumeKey);
    else if (const std::string first = FirstKey(); first.empty()) rows->SeekToFirst();
    else rows->Seek(kDataPrefix + first);
    for (; rows->Valid() && !isStopping; rows->Next()) {
      Place place = kInside;
      if (Status status = Rewrite(rows->key(), &place); !status.ok()) return status;
      if (place == kAfter) break;
      if (place == kBefore) continue;
      if (Status status = Translate(); !status.ok()) return status;
      if (rows->value().size() > file_.valueBytesMax) return ValueTooLarge(key_, rows->value().size(), file_.valueBytesMax);
      if (!step_->Admits(*writer_, rows->key(), engineKey_.size() + rows->value().size())) break;
      const uint64_t before = writer_->bytes();
      if (Status status = AddRow(rows->value()); !status.ok()) return status;
      if (writer_->bytes() == before) continue;
      if ((*range)[0].empty()) (*range)[0] = key_;
      (*range)[1] = key_;
    }
    return isStopping ? Status::ShutdownInProgress() : rows->status();
  }

 private:
  enum Place : uint8_t { kBefore, kInside, kAfter };

  std::string Bound(const std::string& key) const {
    std::string encoded = key;
    if (isPlain_ && !key.empty()) EncodeKey(key, &encoded);
    return encoded;
  }

  /** The start of the range before the rewrite. */
  std::string FirstKey() const {
    if (file_.start.empty() || !Slice(file_.start).starts_with(file_.newPrefix)) return "";
    return Bound(file_.oldPrefix + file_.start.substr(file_.newPrefix.size()));
  }

  /** Sets `key_`, in TiKV's form without the data prefix. */
  Status Rewrite(Slice key, Place* place) {
    if (key.empty() || key[0] != kDataPrefix) return BadRow("is not a key of TiKV", key);
    key.remove_prefix(1);
    if (isPlain_ && !DecodeVersion(key)) return BadRow("is not an encoded key with a timestamp", key);
    const Slice subject = isPlain_ ? Slice(plain_) : key;
    if (!subject.starts_with(file_.oldPrefix)) {
      *place = subject.compare(file_.oldPrefix) < 0 ? kBefore : kAfter;
      return (*place == kBefore ? start_ : end_).empty() ? BadRow("lacks the old prefix of the rewrite rule", key) : Status::OK();
    }
    if (isPlain_) {
      EncodeKey(plain_.replace(0, file_.oldPrefix.size(), file_.newPrefix), &key_);
      key_.append(key.data() + key.size() - kTimestampBytes, kTimestampBytes);
    } else {
      key_.assign(key.data(), key.size()).replace(0, file_.oldPrefix.size(), file_.newPrefix);
    }
    const int order = end_.empty() ? -1 : key_.compare(end_);
    if (order > 0 || (order == 0 && file_.isEndExclusive)) *place = kAfter;
    else if (key_ < start_) *place = kBefore;
    return Status::OK();
  }

  bool DecodeVersion(const Slice& key) { return key.size() > kTimestampBytes && DecodeKey(WithoutTs(key), &plain_); }

  /** Sets `engineKey_`. */
  Status Translate() {
    if (hasTs_ && !isPlain_ && !DecodeVersion(key_)) return BadRow("is not an encoded key with a timestamp", key_);
    const Slice client = hasTs_ ? WithoutTs(key_) : Slice(key_);
    if (file_.storedPrefix.empty()) {
      const bool isKeyspace = plain_.size() >= 4 && plain_[0] == (file_.format == TikvFile::kRawV2 ? 'r' : 'x');
      const bool isTidb = file_.format != TikvFile::kRawV2 && !plain_.empty() && (plain_[0] == 'm' || plain_[0] == 't');
      if (!hasTs_ || (!isKeyspace && !isTidb)) return BadRow("is not a key of API V2: restore through a port with API V1", key_);
      if (!file_.reservedPrefix.empty() && client.starts_with(file_.reservedPrefix)) return BadRow("is in a reserved keyspace", key_);
      engineKey_.assign(client.data(), client.size());
    } else {
      EncodeKey(plain_.assign(file_.storedPrefix).append(client.data(), client.size()), &engineKey_);
    }
    return plain_.size() > file_.keyBytesMax ? BadRow("is too long for karst", key_) : Status::OK();
  }

  Status AddRow(const Slice& value) {
    if (file_.format != TikvFile::kWrite && file_.format != TikvFile::kLongValues) return AddRaw(value);
    if (file_.newTs != 0) {
      key_.resize(key_.size() - kTimestampBytes);
      AppendTs(file_.newTs, &key_);
    }
    engineKey_.append(key_, key_.size() - kTimestampBytes);
    return file_.format == TikvFile::kWrite ? AddCommit(value) : writer_->Add(kValues, engineKey_, value);
  }

  /**
   * TiKV's record is a type, the start timestamp as a varint, and tagged fields, of which the short value is the first. The other fields
   * refer to versions that are not in the backup.
   */
  Status AddCommit(Slice record) {
    const char type = record.empty() ? '\0' : record[0];
    if (type == 'L' || type == 'R') return Status::OK();
    if (type != 'P' && type != 'D') return BadRow("has an invalid commit record", key_);
    record.remove_prefix(1);
    uint64_t startTs = 0;
    if (!TakeVarint(&record, &startTs)) return BadRow("has an invalid commit record", key_);
    const bool hasValue = type == 'P' && record.starts_with("v");
    const size_t length = hasValue && record.size() > 1 ? static_cast<uint8_t>(record[1]) : 0;
    if (hasValue && record.size() < 2 + length) return BadRow("has an invalid commit record", key_);
    const uint8_t ownType = type == 'P' ? WriteRecord::kPut : WriteRecord::kDelete;
    value_ = {static_cast<char>(ownType), static_cast<char>(hasValue), static_cast<char>(length)};
    AppendTs(file_.newTs != 0 ? file_.newTs : startTs, &value_);
    if (hasValue) value_.append(record.data() + 2, length);
    return writer_->Add(kCommits, engineKey_, value_);
  }

  Status AddRaw(const Slice& value) {
    // BR passes the end of the region as an inclusive bound. That row is restored with the next region.
    if (engineKey_ == file_.regionEnd && key_ == end_) return Status::OK();
    // API V2 has versions of raw rows, with the newest first.
    if (engineKey_ == previous_) return Status::OK();
    previous_ = engineKey_;
    value_.assign(value.data(), value.size());
    if (file_.format == TikvFile::kRawV1) {
      value_.push_back(0);
    } else if (file_.format == TikvFile::kRawV1Ttl) {
      if (value.size() < kExpiryBytes) return BadRow("has no expiry time: the backup is not of API V1 with TTL", key_);
      const bool expires = Load<uint64_t>(value.data() + value.size() - kExpiryBytes) != 0;
      if (!expires) value_.resize(value.size() - kExpiryBytes);
      value_.push_back(expires ? kHasExpiry : '\0');
    } else {
      const int flags = value_.empty() ? -1 : static_cast<uint8_t>(value_.back());
      if (flags < 0 || flags > (kHasExpiry | kIsDeleted) || ((flags & kHasExpiry) != 0 && value.size() <= kExpiryBytes)) {
        return BadRow("has a value that is not in the format of API V2", key_);
      }
      if ((flags & kIsDeleted) != 0) return writer_->Add(kDeletes, engineKey_, {});
    }
    return writer_->Add(kValues, engineKey_, value_);
  }

  const TikvFile& file_;
  RowFileWriter* const writer_;
  ConversionStep* const step_;
  /** Keys are memcomparable, and end with a timestamp. */
  const bool hasTs_;
  /** The rule and the range apply to decoded keys. */
  const bool isPlain_;
  const std::string start_;
  const std::string end_;
  std::string key_;
  std::string plain_;
  std::string engineKey_;
  std::string previous_;
  std::string value_;
};

}  // namespace

Status ConvertTikvFile(const TikvFile& file, const std::atomic<bool>& isStopping, RowFileWriter* writer, ConversionStep* step,
                       Fields* range) {
  return Converter(file, writer, step).Run(isStopping, range);
}

}  // namespace karst::ingest
