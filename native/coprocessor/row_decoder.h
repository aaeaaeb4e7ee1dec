// Decodes the requested columns of a table row or an index entry. Keys and values are untrusted: any client can write them.
#pragma once
#include <string>
#include <vector>

#include "column_writer.h"

namespace karst::coprocessor {

class RowDecoder {
 public:
  /** Reads a column list (LAYOUT.md), which must outlive the decoder. @returns false if it is malformed or `blocks` is too small */
  bool Parse(const Slice& list, Span blocks);

  /** Writes the current row of `out`. @returns false if the row is corrupt; see `problem` */
  bool Decode(const Slice& engineKey, const Slice& value, ColumnWriter& out);
  const std::string& problem() const { return problem_; }

  /** Whether the range goes from a row's key to that of the next integer handle, so that it has at most that row. */
  bool IsOneRow(const Slice& start, const Slice& end);

  /** Where each column is written. */
  std::vector<Cell> cells() const {
    std::vector<Cell> cells;
    cells.reserve(columns_.size());
    for (const Column& column : columns_) cells.push_back(column.cell);
    return cells;
  }

 private:
  enum class Mode : uint8_t { kTable, kIndex, kPairs };
  enum class Source : uint8_t { kValue, kIntHandle, kCommonHandle, kIndexKey, kTableId, kWholeKey, kWholeValue };
  enum Flag : uint8_t { kNotNull = 1, kCountsSpaces = 2 };

  struct Column {
    int64_t id;
    Cell cell;
    Source source;
    uint8_t flags;
    /** Among the datums of the common handle or of the index key. */
    uint32_t position;
    /** A datum; empty if there is no default. */
    Slice defaultValue;
    size_t hint;
  };

  /** The parts of an index entry's value. Absent ones are empty. */
  struct IndexValue {
    bool isVersion1 = false;
    Slice intHandle;
    Slice commonHandle;
    Slice partitionId;
    Slice restored;
  };

  bool DecodeKey(const Slice& engineKey);
  bool DecodeTableRow(const Slice& value, ColumnWriter& out);
  bool SplitDatumRow(Slice value);
  bool PutStored(Column& column, const CompactRow* row, ColumnWriter& out);
  bool PutAbsent(const Column& column, ColumnWriter& out);
  bool DecodeIndexEntry(const Slice& value, ColumnWriter& out);
  static bool SplitIndexValue(Slice value, IndexValue* parts);
  bool PutIndexed(Column& column, const Datum& datum, const CompactRow* restored, bool isVersion1, ColumnWriter& out);
  bool Fail(const char* problem);
  bool Fail(const Column& column, const char* problem);

  Mode mode_ = Mode::kTable;
  bool isKeyEncodedTwice_ = false;
  bool hasIntHandles_ = false;
  size_t keyPrefixBytes_ = 0;
  size_t indexColumns_ = 0;
  size_t handleColumns_ = 0;
  bool needsIntHandle_ = false;
  std::vector<Column> columns_;

  std::string keyBuffer_;
  /** The logical key of the current row. */
  Slice key_;
  /** The datums of the current index entry: those of its key, then those of its common handle. */
  std::vector<Datum> keyDatums_;
  /** The current row, if it has format 1. */
  std::vector<std::pair<int64_t, Datum>> rowDatums_;
  std::string problem_;
};

}  // namespace karst::coprocessor
