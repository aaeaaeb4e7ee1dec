#include "row_decoder.h"

#include <algorithm>

#include "../mvcc/key_positions.h"

namespace karst::coprocessor {
namespace {

constexpr size_t kListHeaderBytes = 8;
constexpr size_t kColumnEntryBytes = 20;
constexpr size_t kKeyColumnsMax = 8192;

/** `t`, the table id, and `_r` or `_i`. */
constexpr size_t kTablePrefixBytes = 11;
constexpr size_t kIdBytes = 8;

constexpr uint8_t kIntegerFlag = 0x03;
constexpr uint8_t kRealFlag = 0x05;

/** An index value up to this length has no options. */
constexpr size_t kPlainIndexValueMax = 9;
constexpr uint8_t kVersionOption = 0x7d;
constexpr uint8_t kPartitionOption = 0x7e;
constexpr uint8_t kCommonHandleOption = 0x7f;
/** No VARCHAR is longer. */
constexpr uint64_t kTrailingSpacesMax = 65535;

bool HasTablePrefix(const Slice& key, char kind) { return key.size() >= kTablePrefixBytes && key[0] == 't' && key[9] == '_' && key[10] == kind; }
uint64_t OrderedInteger(const char* at) { return LoadBig64(at) ^ kSignBit; }
Slice After(const Slice& bytes, size_t count) { return {bytes.data() + count, bytes.size() - count}; }
bool StartsWith(const Slice& bytes, uint8_t flag) { return !bytes.empty() && ByteAt(bytes, 0) == flag; }

bool Take(Slice* input, size_t count, Slice* part) {
  if (count > input->size()) return false;
  *part = Slice(input->data(), count);
  input->remove_prefix(count);
  return true;
}

bool TakePartitionId(Slice* input, Slice* id) {
  if (!StartsWith(*input, kPartitionOption)) return true;
  input->remove_prefix(1);
  return Take(input, kIdBytes, id);
}

/** Most columns of keys are signed integers or reals, which need no call. */
bool TakeKeyDatum(Slice* input, Datum* datum) {
  const bool isInteger = StartsWith(*input, kIntegerFlag);
  if (input->size() < 9 || !(isInteger || StartsWith(*input, kRealFlag))) return TakeDatum(input, datum);
  datum->type = isInteger ? Datum::kInteger : Datum::kReal;
  datum->bits = LoadBig64(input->data() + 1) ^ (isInteger ? kSignBit : 0);
  input->remove_prefix(9);
  return true;
}

bool TakeDatums(Slice* input, Datum* datums, size_t count) {
  return std::all_of(datums, datums + count, [input](Datum& datum) { return TakeKeyDatum(input, &datum); });
}

}  // namespace

bool RowDecoder::Parse(const Slice& list, Span blocks) {
  Slice rest = list;
  Slice entry;
  if (!Take(&rest, kListHeaderBytes, &entry) || ByteAt(entry, 0) > static_cast<uint8_t>(Mode::kPairs)) return false;
  mode_ = static_cast<Mode>(entry[0]);
  keyPrefixBytes_ = ByteAt(entry, 1);
  isKeyEncodedTwice_ = entry[2] != 0;
  hasIntHandles_ = entry[3] != 0;
  const size_t count = Load<uint32_t>(entry.data() + 4);
  if (count > blocks.size / sizeof(ColumnBlock) || reinterpret_cast<uintptr_t>(blocks.data) % alignof(ColumnBlock) != 0) return false;
  columns_.reserve(count);
  for (size_t at = 0; at < count; at++) {
    if (!Take(&rest, kColumnEntryBytes, &entry)) return false;
    const Cell cell{reinterpret_cast<ColumnBlock*>(blocks.data) + at, static_cast<Kind>(entry[8])};
    Column column{Load<int64_t>(entry.data()), cell, static_cast<Source>(entry[9]), ByteAt(entry, 10), Load<uint32_t>(entry.data() + 12), {}, 0};
    if (cell.kind > Kind::kVector || column.source > Source::kWholeValue || column.position >= kKeyColumnsMax) return false;
    if (!Take(&rest, Load<uint32_t>(entry.data() + 16), &column.defaultValue)) return false;
    if (column.source == Source::kIndexKey) indexColumns_ = std::max<size_t>(indexColumns_, column.position + 1);
    if (column.source == Source::kCommonHandle) handleColumns_ = std::max<size_t>(handleColumns_, column.position + 1);
    needsIntHandle_ |= column.source == Source::kIntHandle;
    cell.block->hasWide = 0;
    columns_.push_back(column);
  }
  keyDatums_.resize(indexColumns_ + handleColumns_);
  return rest.empty();
}

// The compiler would leave a call for each column. The rare paths are marked `noinline`.
[[gnu::flatten]] bool RowDecoder::Decode(const Slice& engineKey, const Slice& value, ColumnWriter& out) {
  if (!DecodeKey(engineKey)) return Fail("the key does not belong to the request's key layout");
  if (mode_ == Mode::kTable) return DecodeTableRow(value, out);
  if (mode_ == Mode::kIndex) return DecodeIndexEntry(value, out);
  for (const Column& column : columns_) out.PutBytes(column.cell, column.source == Source::kWholeKey ? key_ : value);
  return true;
}

inline bool RowDecoder::DecodeKey(const Slice& engineKey) {
  if (keyBuffer_.size() < engineKey.size()) keyBuffer_.resize(engineKey.size());
  char* const buffer = keyBuffer_.data();
  ptrdiff_t length = DecodeComparable(engineKey, buffer) - static_cast<ptrdiff_t>(keyPrefixBytes_);
  if (length < 0) return false;
  char* const key = buffer + keyPrefixBytes_;
  if (isKeyEncodedTwice_) length = DecodeComparable(Slice(key, static_cast<size_t>(length)), key);
  if (length < 0) return false;
  key_ = Slice(key, static_cast<size_t>(length));
  return true;
}

bool RowDecoder::IsOneRow(const Slice& start, const Slice& end) {
  const auto decodeRowKey = [this](const Slice& bound) {
    return LeadingKey(bound).size() == bound.size() && DecodeKey(bound) && key_.size() == kTablePrefixBytes + kIdBytes &&
           HasTablePrefix(key_, 'r');
  };
  if (!hasIntHandles_ || start.size() != end.size() || !decodeRowKey(start)) return false;
  const uint64_t table = LoadBig64(key_.data() + 1);
  const uint64_t handle = LoadBig64(key_.data() + kTablePrefixBytes);
  return decodeRowKey(end) && LoadBig64(key_.data() + 1) == table && LoadBig64(key_.data() + kTablePrefixBytes) == handle + 1;
}

inline bool RowDecoder::DecodeTableRow(const Slice& value, ColumnWriter& out) {
  if (!HasTablePrefix(key_, 'r')) return Fail("the key is not a row key");
  if (needsIntHandle_ && key_.size() != kTablePrefixBytes + kIdBytes) return Fail("the key has no integer handle");
  CompactRow row;
  const bool isCompact = StartsWith(value, CompactRow::kVersion);
  if (!(isCompact ? row.Parse(value) : SplitDatumRow(value))) return Fail("the row is truncated or malformed");
  for (Column& column : columns_) {
    if (column.source == Source::kIntHandle || column.source == Source::kTableId) {
      const char* id = key_.data() + (column.source == Source::kTableId ? 1 : kTablePrefixBytes);
      if (!out.PutInteger(column.cell, OrderedInteger(id))) return Fail(column, "is not an integer");
    } else if (!PutStored(column, isCompact ? &row : nullptr, out)) {
      return false;
    }
  }
  return true;
}

/** Row format 1: pairs of a column id and a value. A row without columns is a single NULL. */
[[gnu::noinline]] bool RowDecoder::SplitDatumRow(Slice value) {
  rowDatums_.clear();
  if (value.size() == 1 && value[0] == 0) return true;
  while (!value.empty()) {
    Datum id;
    Datum datum;
    if (!TakeDatum(&value, &id) || id.type != Datum::kInteger || !TakeDatum(&value, &datum)) return false;
    rowDatums_.emplace_back(static_cast<int64_t>(id.bits), datum);
  }
  return true;
}

/** The row's copy of a primary key column takes precedence: the key may hold only its prefix or its collation key. */
inline bool RowDecoder::PutStored(Column& column, const CompactRow* row, ColumnWriter& out) {
  if (row != nullptr) {
    Slice value;
    const CompactRow::Found found = row->Find(column.id, &column.hint, &value);
    if (found == CompactRow::kValue) return out.PutCompact(column.cell, value) || Fail(column, "does not have the requested type");
    if (found == CompactRow::kCorrupt) return Fail(column, "lies outside the row");
    return found == CompactRow::kNull ? out.PutNull(column.cell) : PutAbsent(column, out);
  }
  if (column.hint >= rowDatums_.size() || rowDatums_[column.hint].first != column.id) {
    const auto found = std::find_if(rowDatums_.begin(), rowDatums_.end(), [&column](const auto& one) { return one.first == column.id; });
    if (found == rowDatums_.end()) return PutAbsent(column, out);
    column.hint = static_cast<size_t>(found - rowDatums_.begin());
  }
  return out.PutDatum(column.cell, rowDatums_[column.hint].second) || Fail(column, "does not have the requested type");
}

[[gnu::noinline]] bool RowDecoder::PutAbsent(const Column& column, ColumnWriter& out) {
  Datum datum;
  if (column.source == Source::kCommonHandle) {
    Slice handle = After(key_, kTablePrefixBytes);
    for (size_t at = 0; at <= column.position; at++) {
      if (!TakeDatum(&handle, &datum)) return Fail(column, "is missing from the primary key");
    }
    return out.PutDatum(column.cell, datum) || Fail(column, "does not have the requested type");
  }
  Slice encoded = column.defaultValue;
  if (encoded.empty()) return column.flags & kNotNull ? Fail(column, "is NOT NULL, has no default, and is missing") : out.PutNull(column.cell);
  return (TakeDatum(&encoded, &datum) && out.PutDatum(column.cell, datum)) || Fail(column, "has a default of another type");
}

inline bool RowDecoder::SplitIndexValue(Slice value, IndexValue* parts) {
  if (value.size() <= kPlainIndexValueMax) {
    if (value.size() >= kIdBytes) parts->intHandle = Slice(value.data(), kIdBytes);
    return true;
  }
  const size_t tailBytes = ByteAt(value, 0);
  parts->isVersion1 = tailBytes <= 1 && ByteAt(value, 1) == kVersionOption;
  if (parts->isVersion1 && value[2] != 1) return false;
  value.remove_prefix(parts->isVersion1 ? 3 : 1);
  if (tailBytes > value.size()) return false;
  if (tailBytes >= kIdBytes) parts->intHandle = Slice(value.data() + value.size() - tailBytes, kIdBytes);
  value.remove_suffix(tailBytes);
  if (StartsWith(value, kCommonHandleOption)) {
    Slice header;
    if (!Take(&value, 3, &header) || !Take(&value, ByteAt(header, 1) * 256u + ByteAt(header, 2), &parts->commonHandle)) return false;
  }
  if (!TakePartitionId(&value, &parts->partitionId)) return false;
  parts->restored = value;
  return value.empty() || StartsWith(value, CompactRow::kVersion);
}

inline bool RowDecoder::DecodeIndexEntry(const Slice& value, ColumnWriter& out) {
  if (!HasTablePrefix(key_, 'i') || key_.size() < kTablePrefixBytes + kIdBytes) return Fail("the key is not an index key");
  IndexValue parts;
  CompactRow restored;
  if (!SplitIndexValue(value, &parts) || (!parts.restored.empty() && !restored.Parse(parts.restored))) {
    return Fail("the index value is truncated or malformed");
  }
  Slice rest = After(key_, kTablePrefixBytes + kIdBytes);
  if (!TakeDatums(&rest, keyDatums_.data(), indexColumns_)) return Fail("the index key has too few columns");
  // The handle is in the value if the entry is unique, and otherwise at the end of the key.
  if (!TakePartitionId(&rest, &parts.partitionId)) return Fail("the partition id is truncated");
  if (!parts.commonHandle.empty()) rest = parts.commonHandle;
  if (!TakeDatums(&rest, keyDatums_.data() + indexColumns_, handleColumns_)) return Fail("the index entry has too few primary key columns");
  Datum handle;
  if (!parts.intHandle.empty()) handle.bits = LoadBig64(parts.intHandle.data());
  else if (needsIntHandle_ && !(TakeDatum(&rest, &handle) && handle.type == Datum::kInteger)) return Fail("the index entry has no handle");

  for (Column& column : columns_) {
    if (column.source == Source::kIndexKey || column.source == Source::kCommonHandle) {
      const Datum& datum = keyDatums_[column.position + (column.source == Source::kIndexKey ? 0 : indexColumns_)];
      if (!PutIndexed(column, datum, parts.restored.empty() ? nullptr : &restored, parts.isVersion1, out)) return false;
      continue;
    }
    const char* tableId = parts.partitionId.empty() ? key_.data() + 1 : parts.partitionId.data();
    if (!out.PutInteger(column.cell, column.source == Source::kIntHandle ? handle.bits : OrderedInteger(tableId))) {
      return Fail(column, "is not an integer");
    }
  }
  return true;
}

/** A key holds the collation key of a string. The restored data has the string, or in version 1 possibly only its trailing spaces. */
inline bool RowDecoder::PutIndexed(Column& column, const Datum& datum, const CompactRow* restored, bool isVersion1, ColumnWriter& out) {
  Slice original;
  const bool mayBeRestored = restored != nullptr && datum.type != Datum::kNull && column.cell.kind == Kind::kBytes;
  const CompactRow::Found found = mayBeRestored ? restored->Find(column.id, &column.hint, &original) : CompactRow::kAbsent;
  if (found == CompactRow::kCorrupt) return Fail(column, "lies outside the restored data");
  if (found == CompactRow::kValue && !(isVersion1 && column.flags & kCountsSpaces)) return out.PutBytes(column.cell, original);
  if (!out.PutDatum(column.cell, datum)) return Fail(column, "does not have the requested type");
  if (found != CompactRow::kValue) return true;
  uint64_t spaces = 0;
  if (!CompactInteger(original, false, &spaces) || spaces > kTrailingSpacesMax) return Fail(column, "has an invalid count of trailing spaces");
  out.AppendSpaces(column.cell, spaces);
  return true;
}

[[gnu::noinline]] bool RowDecoder::Fail(const char* problem) {
  problem_ = problem;
  return false;
}

[[gnu::noinline]] bool RowDecoder::Fail(const Column& column, const char* problem) {
  problem_ = "column " + std::to_string(column.id) + " " + problem;
  return false;
}

}  // namespace karst::coprocessor
