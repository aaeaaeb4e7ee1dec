// The mode in which a thread reads table files only as far as the page cache has them (docs/design/storage.md).
#pragma once
#include <rocksdb/io_status.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <span>
#include <utility>
#include <vector>

namespace karst {

/** Bytes of an open file. The pointer only identifies the file, which may have been closed since. */
struct FileRange {
  const void* file = nullptr;
  uint64_t offset = 0;
  uint64_t bytes = 0;

  bool Overlaps(const FileRange& other) const {
    return file == other.file && offset < other.offset + other.bytes && other.offset < offset + bytes;
  }
};

/**
 * While it exists, PlainFiles refuses this thread's reads that would wait for the disk.
 *
 * RocksDB does not report every failed read: it ignores a filter that it cannot read, and 7.8 can skip the rest of a level. So the scope
 * records the refusal, and **whatever RocksDB returns after a refusal is void**. GetRow and the checked iterators return Incomplete
 * from then on. Iterators must be destroyed before their scope.
 */
class NoWaitScope {
 public:
  enum class Refusal : uint8_t {
    kNone,
    /** The page cache lacks a block. The disk has begun to read it. */
    kMiss,
    /** The read is too much work for the event loop, or has to open a file. */
    kTooCostly,
    /** The file system does not support reads that do not wait. */
    kUnsupported
  };

  /** For a read on the event loop, which never waits. */
  explicit NoWaitScope(uint64_t blocksMax) : blocksMax_(blocksMax) {}
  /** For a pass on a read thread. It waits for the ranges that earlier passes have put into `started`, and adds those that it misses. */
  explicit NoWaitScope(std::vector<FileRange>* started) : started_(started), awaited_(started->size()) {}
  NoWaitScope(const NoWaitScope&) = delete;
  NoWaitScope& operator=(const NoWaitScope&) = delete;
  ~NoWaitScope() { current_ = outer_; }

  /** nullptr: this thread's reads wait. */
  static NoWaitScope* Current() { return current_; }

  /** Runs `work` with reads that wait. Never call it on the event loop. */
  template <typename Work>
  static auto Suspended(Work work) {
    struct Restore {
      NoWaitScope* scope;
      ~Restore() { current_ = scope; }
    } const restore{std::exchange(current_, nullptr)};
    if (restore.scope != nullptr) restore.scope->mayHaveWaited_ = true;
    return work();
  }

  /** For a file operation that cannot be done without waiting. A read thread runs it, and the event loop refuses it. */
  template <typename Work>
  static rocksdb::IOStatus RunOrRefuse(Refusal reason, Work work) {
    return current_ != nullptr && current_->isOnLoop() ? current_->Refuse(reason) : Suspended(work);
  }  // NOLINT(clang-analyzer-cplusplus.NewDeleteLeaks): the returned status owns its message

  bool isOnLoop() const { return started_ == nullptr; }
  /** The first one since the scope began, or since NextLookup. */
  Refusal refusal() const { return refusal_; }
  bool hasRefused() const { return refusal_ != Refusal::kNone; }
  uint64_t refusedReads() const { return refusedReads_; }
  /** The reads that the page cache has served. */
  uint64_t blocks() const { return blocks_; }
  std::chrono::nanoseconds sinceFirstBlock() const { return blocks_ == 0 ? Clock::duration() : Clock::now() - firstBlockAt_; }
  uint64_t startedBytes() const { return startedBytes_; }
  bool mayHaveWaited() const { return mayHaveWaited_; }
  /** Begins another lookup of the same pass. The iterators of the last one must be gone. */
  void NextLookup() { refusal_ = Refusal::kNone; }

  // The rest is for PlainFiles.

  /** The event loop stops at its first refusal, because each miss would make it submit another read to the disk. */
  bool Allows(const FileRange& range) const {
    return !isOnLoop() || (!hasRefused() && blocks_ < blocksMax_ && range.bytes <= kLoopBlockBytesMax);
  }
  bool IsAwaited(const FileRange& range) const { return IsAmongStarted(range, awaited_); }
  bool IsStarted(const FileRange& range) const { return !isOnLoop() && IsAmongStarted(range, started_->size()); }
  void CountBlock() {
    if (blocks_++ == 0 && isOnLoop()) firstBlockAt_ = Clock::now();
  }
  void AddStarted(const FileRange& range) {
    started_->push_back(range);
    startedBytes_ += range.bytes;
  }

  /** @returns an IOError, because RocksDB gives Incomplete a meaning of its own in some places */
  rocksdb::IOStatus Refuse(Refusal reason) {
    if (!hasRefused()) refusal_ = reason;
    refusedReads_++;
    return rocksdb::IOStatus::IOError("the read would wait for the disk");
  }

 private:
  using Clock = std::chrono::steady_clock;
  /** A larger block holds a large value. */
  static constexpr uint64_t kLoopBlockBytesMax = 64 << 10;

  bool IsAmongStarted(const FileRange& range, size_t count) const {
    return count > 0 && std::ranges::any_of(std::span(*started_).first(count), [&](const FileRange& one) { return one.Overlaps(range); });
  }

  static inline thread_local NoWaitScope* current_ = nullptr;
  NoWaitScope* const outer_ = std::exchange(current_, this);
  std::vector<FileRange>* const started_ = nullptr;
  const size_t awaited_ = 0;
  const uint64_t blocksMax_ = 0;
  uint64_t blocks_ = 0;
  Clock::time_point firstBlockAt_;
  uint64_t refusedReads_ = 0;
  uint64_t startedBytes_ = 0;
  Refusal refusal_ = Refusal::kNone;
  bool mayHaveWaited_ = false;
};

}  // namespace karst
