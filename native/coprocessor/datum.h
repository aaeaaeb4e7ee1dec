// TiDB's self-describing value encoding: a flag byte and a payload. Keys, row format 1 and column defaults use it.
#pragma once
#include <rocksdb/slice.h>

#include <cstdint>

#include "../common/bytes.h"

namespace karst::coprocessor {

using Slice = rocksdb::Slice;

constexpr uint64_t kSignBit = 1ull << 63;
inline uint64_t LoadBig64(const char* at) { return __builtin_bswap64(Load<uint64_t>(at)); }
inline uint8_t ByteAt(const Slice& bytes, size_t at) { return static_cast<uint8_t>(bytes.data()[at]); }

struct Datum {
  enum Type : uint8_t { kNull, kInteger, kReal, kBytes, kComparableBytes, kDecimal, kJson, kVector };
  Type type = kNull;
  /** An integer in two's complement, or a real in its order-preserving form. */
  uint64_t bits = 0;
  /** The payload of the other types. */
  Slice bytes;
};

/** Removes one datum from the front of `input`. @returns false if it is truncated or has an unknown flag */
bool TakeDatum(Slice* input, Datum* datum);

/** The length of an encoded decimal, including its precision and scale bytes; 0 if those two are invalid. */
size_t DecimalBytes(const Slice& input);

/** The digits of a decimal of `DecimalBytes` bytes as an integer. NaN if they do not fit a safe integer, or are invalid. */
double UnscaledDecimal(const Slice& decimal);

/**
 * Decodes memcomparable bytes. `to` needs space for `encoded.size()` bytes, and may be `encoded.data()`.
 * @returns the decoded length, or -1 if `encoded` is not exactly one encoded string
 */
inline ptrdiff_t DecodeComparable(const Slice& encoded, char* to) {
  char* out = to;
  for (size_t at = 0; at + 9 <= encoded.size(); at += 9, out += 8) {
    const size_t padding = 0xffu - ByteAt(encoded, at + 8);
    Store(out, Load<uint64_t>(encoded.data() + at));
    if (padding == 0) continue;
    return padding <= 8 && at + 9 == encoded.size() ? out + 8 - padding - to : -1;
  }
  return -1;
}

}  // namespace karst::coprocessor
