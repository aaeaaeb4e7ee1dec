// A read for the read threads, and the steps in which they run it.
#pragma once
#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "key_batch.h"
#include "no_wait.h"
#include "reads.h"

namespace karst {

/**
 * The queue in which a read waits for its next step.
 *
 *   kNew ─► kStarted ⟲ ─► kLong ⟲      A read begins in kUpkeep, kNew or kLong, and every step may be its last.
 */
enum class Lane : uint8_t {
  /** It runs to its end, ahead of the clients' reads. */
  kUpkeep,
  /** Its first pass waits for nothing, and starts the disk's read of each block that it misses. */
  kNew,
  /** A later pass begins again, waits for the blocks that were started, and starts the next ones. */
  kStarted,
  /** A batch reads one slice of its keys. Any other read runs to its end. */
  kLong,
  kDone
};

/** Everything is copied in: the JS thread may go on with its arena. */
struct ColdRead {
  enum Kind : int32_t { kOne = 0, kMany = 1, kPage = 2, kRecords = 3, kSizes = 4, kMiddle = 5, kPersisted = 6, kHidden = 8 };
  uint32_t id = 0;
  int32_t kind = kOne;
  int32_t cf = 0;
  /** Key; packed keys; start of the range; packed read of records. */
  std::string first;
  /** End of the range. */
  std::string second;
  size_t count = 0;
  bool reverse = false;
  bool once = false;
  bool usesEmptyRanges = false;
  PageLimits limits;
  /** The state that the read answers for; held until it is answered. */
  std::shared_ptr<EngineSnapshot> snapshot;
  std::atomic<bool> cancelled{false};

  std::string answer;
  int32_t length = 0;
  Failure failure;
  /** From files: they were not in the block cache. */
  int32_t blocksRead = 0;
  /** The page cache had all of those blocks, and the event loop could have read them: they were few, and a plain get's. */
  bool wasResident = false;

  Lane lane = Lane::kNew;
  /** The mode byte and the keyspace of its first key, or 0. */
  uint32_t keyspace = 0;
  KeyBatch::Outline outline;
  /** From the first slice on, or from the first pass that misses a block. */
  std::unique_ptr<KeyBatch> batch;
  /** The finished ones. The JS thread reads it. */
  std::atomic<uint32_t> slices{0};
  /** Of ReadLanes: the reads that have left a lane while this one waited in it, and its present lane's count when it entered. */
  uint32_t waitedFor = 0;
  std::optional<uint32_t> queuedAt;
  uint64_t passes = 0;
  /** The blocks that its passes have missed, which the disk is reading. */
  std::vector<FileRange> started;

  /** A read for the store's own upkeep. JS sends one at a time, so a full queue need not refuse it. */
  bool isUpkeep() const { return kind >= kSizes; }
  size_t inputBytes() const { return first.size() + second.size(); }
  /** The part of the result that its finished slices hold. */
  size_t partialBytes() const { return batch == nullptr ? 0 : batch->resultBytes(); }
  ReadInput input() const { return {first, count, limits.bytesMax}; }
  /** Sets `lane`, `keyspace` and `outline`. */
  void Classify(const EngineKnobs& knobs);
};

/** One for each read thread. */
class ReadRunner {
 public:
  explicit ReadRunner(Engine& engine) : engine_(engine), scratch_(kScratchBytes) {}

  /** Runs the read's next step, and sets its lane. */
  void Step(ColdRead& read);

 private:
  /** A result up to this size is built in a buffer of its thread, and then allocated once. */
  static constexpr size_t kScratchBytes = 64u << 10;

  enum class Pass : uint8_t { kFinished, kMissed, kGivenUp };

  Lane StepOf(ColdRead& read);
  Lane ReadSlice(ColdRead& read);
  Pass RunPass(ColdRead& read, const ReadInput& input, size_t keys);
  void StartEachKey(ColdRead& read, size_t keys, NoWaitScope& scope);
  void Run(ColdRead& read, const ReadInput& input);

  Engine& engine_;
  std::vector<uint8_t> scratch_;
  /** The requests of a slice, and of a single key of it. */
  std::string slice_;
  std::string lookup_;
};

}  // namespace karst
