// The internal sizes and counts that choose a code path in the addon.
//
// src/engine/engine-knobs.ts declares each of them, with its purpose, its usual value and its smallest valid value, in the same way as
// the knobs of the TypeScript code. An engine receives the values when it opens, and they never change.
#pragma once
#include <node_api.h>

#include <cstdint>

namespace karst {

struct EngineKnobs {
  uint64_t hotSteps = 0;
  uint64_t hotPrefetchBytes = 0;
  uint64_t hiddenRowsMax = 0;
  uint64_t stepsBeforeSeek = 0;
  uint64_t changeJumpMin = 0;
  uint64_t scanKeys = 0;
  uint64_t scanLocks = 0;
  uint64_t scanLockBytes = 0;
  uint64_t cachedRangesMax = 0;
  uint64_t listingPauseMicros = 0;
  uint64_t deliveredReads = 0;
  uint64_t deliveredBytes = 0;
  uint64_t loopReadBlocks = 0;
  uint64_t loopTurnBlocks = 0;
  uint64_t sliceKeys = 0;
  uint64_t readPasses = 0;

  uint64_t runLookupSteps = 0;
  uint64_t runStepsMin = 0;
  uint64_t runPauseSteps = 0;
  uint64_t runsFoundMax = 0;
  uint64_t writeRangesBytes = 0;
  uint64_t lockRangesBytes = 0;
  uint64_t rawRangesBytes = 0;
  uint64_t journalBytes = 0;
  uint64_t cutPiecesMax = 0;
  uint64_t cutsMax = 0;
  uint64_t adjacentRangesMax = 0;

  uint64_t liveLockBytes = 0;
  uint64_t goneLocksMax = 0;
  uint64_t sortedLocks = 0;

  uint64_t rowCacheBytes = 0;
  uint64_t cachedRowBytesMax = 0;
  uint64_t forgottenRangesMax = 0;

  uint64_t listedVersionsMax = 0;
  uint64_t insertionsSearchedMax = 0;
  uint64_t garbageBatchBytes = 0;
  uint64_t filterRecordsPerIterator = 0;

  uint64_t inlineBatchBytes = 0;
  uint64_t pointDeletesMax = 0;
  uint64_t rangeTombstonesMax = 0;
  uint64_t stagedBatchBytes = 0;
  uint64_t smallIngestBytes = 0;

  uint64_t blockBytes = 0;
  uint64_t partitionBytes = 0;
};

/** The caches that decide what a read returns. An operator can turn each of them off. */
struct EngineCaches {
  bool rows = true;
  bool newestVersions = true;
  bool liveLocks = true;
  bool emptyRanges = true;
  bool directScans = true;
};

/** Each reads the properties of a JavaScript object. @returns false if one is missing, or has another type */
bool ParseKnobs(napi_env env, napi_value object, EngineKnobs* knobs);
bool ParseCaches(napi_env env, napi_value object, EngineCaches* caches);

}  // namespace karst
