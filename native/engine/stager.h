// Sorted rows from elsewhere become SST files beside the DB, and then part of it. One thread per session, started at first need.
// It also makes the other changes to the set of files that may wait for the disk.
#pragma once
#include <node_api.h>

#include <condition_variable>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "../common/completion.h"
#include "engine.h"

namespace karst {

/** Removes the files that an earlier process had staged in the folder of a DB. */
void SweepStaged(const std::string& path);

class StagedRows;

class Stager {
 public:
  struct Job {
    enum Kind : int32_t { kBegin = 0, kAdd = 1, kSeal = 2, kIngest = 3, kDiscard = 4, kDropFiles = 5, kBorders = 6, kBaseLevel = 7, kDropDamaged = 8 };
    int32_t kind;
    /** Of the staged rows; the caller chooses it. kBorders: the number of keys. kBaseLevel: its bytes. kDropDamaged: the family. */
    uint64_t id;
    /** kBegin, kDropFiles: start and end of the range. kDropDamaged: first and last key. kAdd: a packed batch. kBorders: packed keys. */
    std::string first;
    std::string second;
  };

  explicit Stager(Engine* engine);
  ~Stager();

  /** JS thread. @param onDone ([error | undefined, …]): one for each job, in their order */
  bool Open(napi_env env, napi_value onDone);
  /** JS thread. The caller bounds what waits. */
  void Add(Job job);
  /** JS thread. Joins and removes what is staged; jobs that wait are never answered. Idempotent. */
  void Stop();

 private:
  void Loop();
  rocksdb::Status Run(Job& job);
  void Tell(napi_env env, napi_value callback);

  Engine* const engine_;
  Completion completion_;
  /** Of the JS thread. */
  size_t untold_ = 0;
  /** Of the stager's thread. */
  std::map<uint64_t, std::unique_ptr<StagedRows>> staged_;
  std::mutex mutex_;
  std::condition_variable wake_;
  std::deque<Job> jobs_;
  std::vector<Failure> done_;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace karst
