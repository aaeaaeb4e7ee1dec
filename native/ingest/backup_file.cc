#include "backup_file.h"

#include "../common/keyspace.h"
#include "../common/varint.h"
#include "../mvcc/mvcc_record.h"

namespace karst::ingest {
namespace {

using rocksdb::Status;

/** A key of the file is this prefix, the engine key and a timestamp. */
constexpr const char* kDataPrefix = "z";
constexpr size_t kExpiryBytes = 8;

/** Empty if the key is malformed. */
Slice EngineKeyOf(const Slice& key) {
  return key.size() > 1 + kTimestampBytes && key.starts_with(kDataPrefix) ? Slice(key.data() + 1, key.size() - 1 - kTimestampBytes) : Slice();
}

class BackupReader {
 public:
  BackupReader(const BackupFile& file, const RowRules& rules, RowFileWriter* writer)
      : file_(file), rules_(rules), writer_(writer), versions_(writer, file.commitTs), keys_(writer->engine()),
        values_(writer->engine()) {}

  Status Run(const std::atomic<bool>& isStopping, ConversionStep* step, std::string* resume) {
    // The download has checked the SHA-256 of both files, and some builds of RocksDB compute their CRC-32C slowly.
    const std::string first = kDataPrefix + file_.start;
    if (Status status = keys_.Open(file_.keysPath, false); !status.ok()) return status;
    if (!file_.valuesPath.empty()) {
      if (Status status = values_.Open(file_.valuesPath, false); !status.ok()) return status;
      values_->Seek(first);
    }
    for (keys_->Seek(first); keys_->Valid() && !isStopping; keys_->Next()) {
      const Slice key = EngineKeyOf(keys_->key());
      if (!DecodeKey(key, &storedKey_) || storedKey_.empty()) return BadRow("is not an encoded key with a timestamp", keys_->key());
      if (!file_.end.empty() && key.compare(file_.end) >= 0) {
        *resume = key.ToString();
        break;
      }
      if (storedKey_.size() > rules_.keyBytesMax) return BadRow("is too long", storedKey_);
      const size_t longBytes = HasLongValue(key) ? values_->value().size() : 0;
      const size_t valueBytes = file_.commitTs == 0 ? keys_->value().size() : longBytes;
      if (valueBytes > rules_.valueBytesMax) return ValueTooLarge(storedKey_, valueBytes, rules_.valueBytesMax);
      if (!step->Admits(*writer_, key, (2 * key.size()) + keys_->value().size() + longBytes)) break;
      if (file_.toKeyspace != 0 && !HasKeyspace(storedKey_)) return BadRow("is in no keyspace", storedKey_);
      if (Status status = file_.commitTs == 0 ? AddRaw(key, keys_->value()) : AddVersion(key, keys_->value()); !status.ok()) return status;
    }
    return isStopping ? Status::ShutdownInProgress() : keys_->status();
  }

 private:
  /** The first eight bytes of an engine key are those of its stored key. */
  Slice Moved(const Slice& key) {
    if (file_.toKeyspace == 0) return key;
    movedKey_.assign(key.data(), key.size());
    SetKeyspace(&movedKey_, file_.toKeyspace - 1);
    return movedKey_;
  }

  /** @param stored  value ‖ [expiry] ‖ flags */
  Status AddRaw(const Slice& key, const Slice& stored) {
    const size_t flags = stored.empty() ? SIZE_MAX : static_cast<uint8_t>(stored[stored.size() - 1]);
    const bool isRawKey = storedKey_[0] == 'r' || storedKey_[0] == 'x';
    if (!isRawKey || flags > 1 || stored.size() < 1 + flags * kExpiryBytes) return BadRow("is not a raw row", storedKey_);
    return writer_->Add(kValues, Moved(key), stored);
  }

  /** @param record  its type, the start timestamp as a varint, and perhaps `v`, a length and the value */
  Status AddVersion(const Slice& key, Slice record) {
    if (storedKey_[0] != 'x' && storedKey_[0] != 'm' && storedKey_[0] != 't') return BadRow("is not a transactional key", storedKey_);
    if (record.starts_with("D")) return versions_.Delete(Moved(key));
    uint64_t startTs = 0;
    if (!record.starts_with("P")) return BadRow("has an invalid commit record", storedKey_);
    record.remove_prefix(1);
    if (!TakeVarint(&record, &startTs)) return BadRow("has an invalid commit record", storedKey_);
    if (record.empty()) return AddLongValue(key);
    if (record.size() < 2 || record[0] != 'v' || record.size() != size_t{2} + static_cast<uint8_t>(record[1])) {
      return BadRow("has an invalid commit record", storedKey_);
    }
    record.remove_prefix(2);
    return versions_.Put(Moved(key), record);
  }

  /** A backup has one version of each key, so the long values are in the order of their records. */
  bool HasLongValue(const Slice& key) const { return !file_.valuesPath.empty() && values_->Valid() && EngineKeyOf(values_->key()) == key; }

  Status AddLongValue(const Slice& key) {
    if (!HasLongValue(key)) return BadRow("lacks its value", storedKey_);
    Status status = versions_.Put(Moved(key), values_->value());
    values_->Next();
    return status.ok() ? values_->status() : status;
  }

  const BackupFile& file_;
  const RowRules& rules_;
  RowFileWriter* const writer_;
  VersionWriter versions_;
  SstRows keys_;
  SstRows values_;
  std::string storedKey_;
  std::string movedKey_;
};

}  // namespace

Status AddBackupFile(const BackupFile& file, const RowRules& rules, const std::atomic<bool>& isStopping, RowFileWriter* writer,
                     ConversionStep* step, std::string* resume) {
  return BackupReader(file, rules, writer).Run(isStopping, step, resume);
}

}  // namespace karst::ingest
