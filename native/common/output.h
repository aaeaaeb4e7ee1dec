// Where an answer grows: in the arena while it fits, then as a whole in the spill.
#pragma once
#include <rocksdb/slice.h>

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <string>

#include "bytes.h"

namespace karst {

/** What a reading binding answers instead of a length. */
constexpr int32_t kNone = -1;
constexpr int32_t kSpilled = -2;
constexpr int32_t kCold = -3;

struct Sink {
  uint8_t* arena = nullptr;
  size_t arenaBytes = 0;
  std::string* spill = nullptr;
};

class Output {
 public:
  explicit Output(const Sink& sink) : sink_(sink) {}

  /** Valid until the next growth. */
  uint8_t* Data() { return spilled_ ? reinterpret_cast<uint8_t*>(sink_.spill->data()) : sink_.arena; }
  size_t used() const { return used_; }

  /** @returns where the new bytes are, valid until the next growth */
  uint8_t* Grow(size_t bytes) {
    const size_t need = used_ + bytes;
    if (!spilled_ && need > sink_.arenaBytes) {
      sink_.spill->clear();
      if (used_ > 0) sink_.spill->assign(reinterpret_cast<const char*>(sink_.arena), used_);
      spilled_ = true;
    }
    if (spilled_) {
      if (sink_.spill->capacity() < need) sink_.spill->reserve(std::max(need, 2 * used_));
      sink_.spill->resize(need);
    }
    uint8_t* out = Data() + used_;
    used_ = need;
    return out;
  }

  void Append(const rocksdb::Slice& bytes) {
    if (!bytes.empty()) std::memcpy(Grow(bytes.size()), bytes.data(), bytes.size());
  }

  /** u32 key bytes, u32 value bytes, key, value. */
  void AppendRow(const rocksdb::Slice& key, const rocksdb::Slice& value) {
    uint8_t* out = Grow(8 + key.size() + value.size());
    Store<uint32_t>(out, static_cast<uint32_t>(key.size()));
    Store<uint32_t>(out + 4, static_cast<uint32_t>(value.size()));
    std::memcpy(out + 8, key.data(), key.size());
    if (value.size() > 0) std::memcpy(out + 8 + key.size(), value.data(), value.size());
  }

  /** Takes back what came behind `used`. */
  void Cut(size_t used) {
    used_ = used;
    if (spilled_) sink_.spill->resize(used);
  }

  /** @returns the answer's length, or kSpilled */
  int32_t Finish() const { return spilled_ ? kSpilled : static_cast<int32_t>(used_); }

 private:
  const Sink sink_;
  bool spilled_ = false;
  size_t used_ = 0;
};

}  // namespace karst
