#include "live_locks.h"

#include <rocksdb/iterator.h>
#include <rocksdb/options.h>

#include <algorithm>
#include <memory>

#include "../engine/checked_iterator.h"

namespace karst {
namespace {

constexpr uint64_t kBytesBesideKey = 128;
constexpr uint64_t kLives = UINT64_MAX;

/** What was too much is not looked at again before so many have gone. */
uint64_t DeletesBeforeFill(const EngineKnobs& knobs) { return knobs.liveLockBytes / kBytesBesideKey / 2; }
uint64_t BytesOf(const std::string& key) { return key.size() + kBytesBesideKey; }

}  // namespace

LiveLocks::Writing::Writing(LiveLocks& locks) : locks_(locks) {
  const std::lock_guard<std::mutex> lock(locks_.mutex_);
  locks_.writes_++;
  number_ = locks_.writers_++ == 0 ? locks_.writes_ : 0;
  puts_ = locks_.puts_;
}

LiveLocks::Writing::~Writing() {
  const std::lock_guard<std::mutex> lock(locks_.mutex_);
  locks_.writers_--;
}

void LiveLocks::Writing::Put(const rocksdb::Slice& key) {
  const std::lock_guard<std::mutex> lock(locks_.mutex_);
  puts_ = ++locks_.puts_;
  if (locks_.state_ == State::kUnknown) return;
  if (Entry* at = locks_.KeyOf(key); at != nullptr) at->second = {puts_, kLives};
}

void LiveLocks::Writing::Anything() {
  const std::lock_guard<std::mutex> lock(locks_.mutex_);
  locks_.Lose(0);
}

void LiveLocks::Writing::Done(uint64_t sequence) {
  if (deletes_.empty()) return;
  const std::lock_guard<std::mutex> lock(locks_.mutex_);
  locks_.deletesBeforeFill_ -= std::min<uint64_t>(locks_.deletesBeforeFill_, deletes_.size());
  // Of two writes at a time nobody here knows which one came first: what they delete counts on.
  if (locks_.state_ == State::kUnknown || locks_.writes_ != number_) return;
  for (const Deleted& deleted : deletes_) {
    if (deleted.end.empty()) {
      // While the family is looked through in an earlier state, it must be known what has gone since.
      locks_.Go(locks_.state_ == State::kFilling ? locks_.KeyOf(deleted.key) : locks_.Lookup(deleted.key), deleted.puts, sequence);
      continue;
    }
    const Sorted& sorted = locks_.Sort();
    for (auto at = sorted.lower_bound(deleted.key.ToStringView()); at != sorted.end() && at->first < deleted.end; ++at) {
      locks_.Go(at->second, deleted.puts, sequence);
    }
  }
  if (locks_.state_ == State::kKnown) locks_.ForgetOldest(locks_.knobs_.goneLocksMax);
}

LiveLocks::Entry* LiveLocks::Lookup(const rocksdb::Slice& key) {
  const auto at = keys_.find(wanted_.assign(key.data(), key.size()));
  return at == keys_.end() ? nullptr : &*at;
}

/** @returns nullptr: that was one too many */
LiveLocks::Entry* LiveLocks::KeyOf(const rocksdb::Slice& key) {
  const auto [at, isNew] = keys_.try_emplace(wanted_.assign(key.data(), key.size()), Key{0, kLives});
  if (!isNew) return &*at;
  bytes_ += BytesOf(at->first);
  if (bytes_ > knobs_.liveLockBytes) {
    Lose(DeletesBeforeFill(knobs_));
    return nullptr;
  }
  if (sortedFor_ > 0) sorted_.emplace(at->first, &*at);
  if (keys_.size() > knobs_.sortedLocks) Sort();
  else if (sortedFor_ > 0 && --sortedFor_ == 0) sorted_.clear();
  return &*at;
}

LiveLocks::Sorted& LiveLocks::Sort() {
  if (sortedFor_ == 0) {
    for (Entry& entry : keys_) sorted_.emplace(entry.first, &entry);
  }
  sortedFor_ = knobs_.sortedLocks;
  return sorted_;
}

void LiveLocks::Go(Entry* at, uint64_t puts, uint64_t sequence) {
  if (at == nullptr || at->second.put > puts || at->second.goneAt != kLives) return;
  at->second.goneAt = sequence;
  gone_.emplace_back(at, sequence);
}

void LiveLocks::ForgetOldest(size_t max) {
  for (; gone_.size() > max; gone_.pop_front()) {
    const auto& [at, goneAt] = gone_.front();
    since_ = std::max(since_, goneAt);
    if (at->second.goneAt != goneAt) continue;
    bytes_ -= BytesOf(at->first);
    sorted_.erase(at->first);
    keys_.erase(keys_.find(at->first));
  }
}

void LiveLocks::Lose(uint64_t deletesBeforeFill) {
  state_ = State::kUnknown;
  sorted_.clear();
  sortedFor_ = 0;
  keys_.clear();
  gone_.clear();
  bytes_ = 0;
  deletesBeforeFill_ = deletesBeforeFill;
}

LiveLocks::Answer LiveLocks::Find(const rocksdb::Slice& low, const rocksdb::Slice& high, bool isDownwards, uint64_t sequence, size_t max,
                                  std::vector<std::string>* keys) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (state_ != State::kKnown || sequence < since_) return Answer::kUnknown;
  const Sorted& sorted = Sort();
  auto begin = sorted.lower_bound(low.ToStringView());
  auto end = high.empty() ? sorted.end() : sorted.lower_bound(high.ToStringView());
  while (begin != end) {
    const auto at = isDownwards ? --end : begin++;
    if (at->second->second.goneAt <= sequence) continue;
    if (keys->size() == max) return Answer::kMore;
    keys->emplace_back(at->first);
  }
  return Answer::kAll;
}

bool LiveLocks::MayHave(const rocksdb::Slice& key, uint64_t sequence) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (state_ != State::kKnown || sequence < since_) return true;
  const Entry* at = Lookup(key);
  return at != nullptr && at->second.goneAt > sequence;
}

void LiveLocks::Fill(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* family) {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (state_ != State::kUnknown || writers_ > 0 || deletesBeforeFill_ > 0) return;
    state_ = State::kFilling;
  }
  // From now on each write is told here, and all that came before are in this state.
  const rocksdb::Snapshot* snapshot = db->GetSnapshot();
  rocksdb::ReadOptions options;
  options.snapshot = snapshot;
  options.fill_cache = false;
  {
    const auto it = NewCheckedIterator(db, options, family);
    bool isFilling = true;
    for (it->SeekToFirst(); it->Valid() && isFilling; it->Next()) {
      const std::lock_guard<std::mutex> lock(mutex_);
      isFilling = state_ == State::kFilling && KeyOf(it->key()) != nullptr;
    }
    const std::lock_guard<std::mutex> lock(mutex_);
    if (isFilling && state_ == State::kFilling) {
      if (it->status().ok()) {
        state_ = State::kKnown;
        since_ = std::max(since_, snapshot->GetSequenceNumber());
        ForgetOldest(knobs_.goneLocksMax);
      } else {
        Lose(DeletesBeforeFill(knobs_));
      }
    }
  }
  db->ReleaseSnapshot(snapshot);
}

}  // namespace karst
