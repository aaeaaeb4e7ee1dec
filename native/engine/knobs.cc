#include "knobs.h"

#include <algorithm>
#include <array>
#include <utility>

namespace karst {
namespace {

using KnobField = std::pair<const char*, uint64_t EngineKnobs::*>;
constexpr std::array<KnobField, sizeof(EngineKnobs) / sizeof(uint64_t)> kKnobFields{{
    {"hotSteps", &EngineKnobs::hotSteps},
    {"hotPrefetchBytes", &EngineKnobs::hotPrefetchBytes},
    {"hiddenRowsMax", &EngineKnobs::hiddenRowsMax},
    {"stepsBeforeSeek", &EngineKnobs::stepsBeforeSeek},
    {"changeJumpMin", &EngineKnobs::changeJumpMin},
    {"scanKeys", &EngineKnobs::scanKeys},
    {"scanLocks", &EngineKnobs::scanLocks},
    {"scanLockBytes", &EngineKnobs::scanLockBytes},
    {"cachedRangesMax", &EngineKnobs::cachedRangesMax},
    {"listingPauseMicros", &EngineKnobs::listingPauseMicros},
    {"deliveredReads", &EngineKnobs::deliveredReads},
    {"deliveredBytes", &EngineKnobs::deliveredBytes},
    {"loopReadBlocks", &EngineKnobs::loopReadBlocks},
    {"loopTurnBlocks", &EngineKnobs::loopTurnBlocks},
    {"sliceKeys", &EngineKnobs::sliceKeys},
    {"readPasses", &EngineKnobs::readPasses},
    {"runLookupSteps", &EngineKnobs::runLookupSteps},
    {"runStepsMin", &EngineKnobs::runStepsMin},
    {"runPauseSteps", &EngineKnobs::runPauseSteps},
    {"runsFoundMax", &EngineKnobs::runsFoundMax},
    {"writeRangesBytes", &EngineKnobs::writeRangesBytes},
    {"lockRangesBytes", &EngineKnobs::lockRangesBytes},
    {"rawRangesBytes", &EngineKnobs::rawRangesBytes},
    {"journalBytes", &EngineKnobs::journalBytes},
    {"cutPiecesMax", &EngineKnobs::cutPiecesMax},
    {"cutsMax", &EngineKnobs::cutsMax},
    {"adjacentRangesMax", &EngineKnobs::adjacentRangesMax},
    {"liveLockBytes", &EngineKnobs::liveLockBytes},
    {"goneLocksMax", &EngineKnobs::goneLocksMax},
    {"sortedLocks", &EngineKnobs::sortedLocks},
    {"rowCacheBytes", &EngineKnobs::rowCacheBytes},
    {"cachedRowBytesMax", &EngineKnobs::cachedRowBytesMax},
    {"forgottenRangesMax", &EngineKnobs::forgottenRangesMax},
    {"listedVersionsMax", &EngineKnobs::listedVersionsMax},
    {"insertionsSearchedMax", &EngineKnobs::insertionsSearchedMax},
    {"garbageBatchBytes", &EngineKnobs::garbageBatchBytes},
    {"filterRecordsPerIterator", &EngineKnobs::filterRecordsPerIterator},
    {"inlineBatchBytes", &EngineKnobs::inlineBatchBytes},
    {"pointDeletesMax", &EngineKnobs::pointDeletesMax},
    {"rangeTombstonesMax", &EngineKnobs::rangeTombstonesMax},
    {"stagedBatchBytes", &EngineKnobs::stagedBatchBytes},
    {"smallIngestBytes", &EngineKnobs::smallIngestBytes},
    {"blockBytes", &EngineKnobs::blockBytes},
    {"partitionBytes", &EngineKnobs::partitionBytes},
}};
static_assert(kKnobFields.back().first != nullptr, "every knob needs a row");

napi_value PropertyOf(napi_env env, napi_value object, const char* name) {
  napi_value value = nullptr;
  return napi_get_named_property(env, object, name, &value) == napi_ok ? value : nullptr;
}

}  // namespace

bool ParseKnobs(napi_env env, napi_value object, EngineKnobs* knobs) {
  return std::all_of(kKnobFields.begin(), kKnobFields.end(), [&](const KnobField& field) {
    int64_t value = 0;
    if (napi_get_value_int64(env, PropertyOf(env, object, field.first), &value) != napi_ok || value < 0) return false;
    knobs->*field.second = static_cast<uint64_t>(value);
    return true;
  });
}

bool ParseCaches(napi_env env, napi_value object, EngineCaches* caches) {
  const auto read = [&](const char* name, bool* isOn) {
    return napi_get_value_bool(env, PropertyOf(env, object, name), isOn) == napi_ok;
  };
  return read("rows", &caches->rows) && read("newestVersions", &caches->newestVersions) &&
         read("liveLocks", &caches->liveLocks) && read("emptyRanges", &caches->emptyRanges) &&
         read("directScans", &caches->directScans);
}

}  // namespace karst
