// What every read binding resolves first: session, column family, snapshot.
#pragma once
#include <node_api.h>
#include <rocksdb/options.h>

#include <memory>
#include <optional>

#include "engine.h"
#include "../common/env_state.h"
#include "reads.h"

namespace karst {

struct Reader {
  EnvState* state = nullptr;
  EngineSession* session = nullptr;
  Engine* engine = nullptr;
  rocksdb::ColumnFamilyHandle* family = nullptr;
  /** Keeps the snapshot for the length of the call, whoever releases it meanwhile. */
  std::shared_ptr<EngineSnapshot> snapshot;
  rocksdb::ReadOptions options;
  /** Of a read from the caches, which may include the page cache. */
  std::optional<LoopReads::Attempt> attempt;
};

/** Times one call of a binding; its session must outlive it. */
class OnLoop {
 public:
  explicit OnLoop(EngineSession* session) : session_(session), began_(Now()) {}
  ~OnLoop() { session_->calls.Add(Now() - began_); }
  OnLoop(const OnLoop&) = delete;

 private:
  static uint64_t Now();
  EngineSession* session_;
  uint64_t began_;
};

/** @param snapshot 0 = now */
Failure ReaderOf(napi_env env, int32_t handle, int32_t snapshot, int32_t cf, Reader* reader);

/**
 * A scan, and an MVCC read's seek, read a block of each level. On the event loop that would take longer than the hand-over to a read
 * thread saves.
 */
enum class PageCache : uint8_t { kUse, kSkip };

/** @returns false: the answer is kCold */
inline bool LookIn(int32_t tier, Reader* reader, PageCache pageCache = PageCache::kUse) {
  if (tier == kTierPersisted) reader->options.read_tier = rocksdb::kPersistedTier;
  if (tier != kTierCached) return true;
  reader->options.read_tier = rocksdb::kBlockCacheTier;
  if (pageCache == PageCache::kUse) reader->attempt.emplace(reader->session->loopReads);
  return reader->engine->readsFromCache();
}

}  // namespace karst
