// One batch of an MVCC scan over many ranges. Nothing but a `Position` is kept between batches, so an idle scan holds no iterator.
#pragma once
#include <memory>
#include <optional>

#include "../mvcc/mvcc_reader.h"
#include "../mvcc/skipping_rows.h"
#include "position.h"
#include "row_decoder.h"

namespace karst::coprocessor {

/** The engine key of each row of a batch, and where its strings end in the heap. */
struct RowLog {
  struct Row {
    uint32_t keyEnd;
    uint32_t heapEnd;
  };
  std::string keys;
  std::vector<Row> rows;

  void Add(const Slice& key, size_t heapEnd) {
    keys.append(key.data(), key.size());
    rows.push_back({static_cast<uint32_t>(keys.size()), static_cast<uint32_t>(heapEnd)});
  }
  Slice key(size_t row) const {
    const size_t start = row == 0 ? 0 : rows[row - 1].keyEnd;
    return {keys.data() + start, rows[row].keyEnd - start};
  }
};

class RangeScan {
 public:
  /** All but the first two describe `stopKey`, and are only reported by a batch without rows. */
  enum Status : uint32_t { kMore, kDone, kLocked, kNewer, kCorrupt, kHeapTooSmall };

  RangeScan(RecordSource& source, const ReadRequest& request, const RangeList& ranges, RowDecoder& decoder, ColumnWriter& out);

  /** Reads up to `rowsMax` rows, and advances `position`. The result is void if the source has failed. */
  Status Run(size_t rowsMax, Position* position);
  void LogRows(RowLog* log) { log_ = log; }

  const std::string& stopKey() const { return key_; }
  /** The lock record, the newer commit ts, or the decoder's message. */
  const std::string& stopReason() const { return stopReason_; }
  /** A lock or a version above the read's timestamp was seen, so a later read may return other rows. */
  bool hasMetNewer() const { return hasMetNewer_; }
  /** For each range that this batch finished, the batch's row count at its end, as u32. */
  const std::string& rangeEnds() const { return rangeEnds_; }
  uint32_t steps() const { return steps_; }
  uint32_t totalVersions() const { return reader_.totalVersions; }
  uint64_t processedBytes() const { return processedBytes_; }

 private:
  Status ScanRanges();
  /** Each returns a status if the batch ends. */
  std::optional<Status> ScanRange(const Slice& from, const Slice& to);
  std::optional<Status> LookUp(const Slice& engineKey);
  std::optional<Status> Deliver(KeyReader::Found found);
  std::optional<Status> ReadKey(bool hasVersions, bool mayBeLocked);
  std::optional<Status> Stop(Status status, const Slice& reason);

  void StartNextLookUps();
  void ReadPlainRows(const Slice& to);
  bool ReadPlainRow(const Slice& key, const Slice& record);
  void EndRow();
  void SeekTo(const Slice& from);
  void FindLock(const Slice& from);
  KeyReader::Found ReadForward();
  KeyReader::Found ReadBackward();
  KeyReader::Found SeekVersions();
  bool TakeShortValue(const Slice& record);
  void SkipVersions();
  /** Whether a scan reaches `key` before it reaches the position `bound`. */
  bool IsBefore(const Slice& key, const Slice& bound) const { return isReverse_ ? key.compare(bound) >= 0 : key.compare(bound) < 0; }
  std::string PositionBefore(const Slice& engineKey) const;
  std::string PositionAfter(const Slice& engineKey) const;

  RecordSource& source_;
  const ReadRequest& request_;
  const RangeList& ranges_;
  RowDecoder& decoder_;
  ColumnWriter& out_;
  const bool isReverse_;
  const uint64_t stepsBeforeSeek_;
  /** From the start of the first range to the end of the last. */
  const std::string low_;
  const std::string high_;
  KeyReader reader_;
  /** On the first version, in scan order, of the next key. A batch of look-ups does without it. */
  std::unique_ptr<SkippingRows> writes_;
  /** For the versions of one key, in a look-up or a reverse scan. */
  std::optional<Rows> versions_;
  std::optional<SkippingRows> locks_;

  Position* position_ = nullptr;
  RowLog* log_ = nullptr;
  size_t rowsMax_ = 0;
  /** The last range, counted in scan order, that StartNextLookUps has covered. */
  size_t startedRanges_ = 0;
  std::string key_;
  Slice value_;
  std::string record_;
  rocksdb::PinnableSlice lock_;
  std::string stopReason_;
  std::string rangeEnds_;
  bool hasMetNewer_ = false;
  uint32_t steps_ = 0;
  uint64_t processedBytes_ = 0;
};

}  // namespace karst::coprocessor
