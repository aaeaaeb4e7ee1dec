#include "datum.h"

#include <limits>

#include "../common/varint.h"

namespace karst::coprocessor {
namespace {

constexpr size_t kDigitsPerWord = 9;
constexpr size_t kBytesOfDigits[] = {0, 1, 1, 2, 2, 3, 3, 4, 4, 4};
constexpr uint32_t kPowersOfTen[] = {1, 10, 100, 1000, 10000, 100000, 1000000, 10000000, 100000000, 1000000000};
constexpr size_t kPrecisionMax = 81;

uint64_t Unzigzag(uint64_t value) { return (value >> 1) ^ (0 - (value & 1)); }

bool TakeWord(Slice* input, Datum::Type type, uint64_t flip, Datum* datum) {
  if (input->size() < 8) return false;
  datum->type = type;
  datum->bits = LoadBig64(input->data()) ^ flip;
  input->remove_prefix(8);
  return true;
}

bool TakePayload(Slice* input, Datum::Type type, uint64_t bytes, Datum* datum) {
  if (bytes > input->size() || (bytes == 0 && type != Datum::kBytes)) return false;
  datum->type = type;
  datum->bytes = Slice(input->data(), bytes);
  input->remove_prefix(bytes);
  return true;
}

/** This and the following lengths are 0 for invalid input. */
size_t ComparableBytes(const Slice& input) {
  for (size_t end = 9; end <= input.size(); end += 9) {
    if (ByteAt(input, end - 1) != 0xff) return end;
  }
  return 0;
}

/** A JSON value that has a varint length after `headerBytes`. */
uint64_t SizedJsonBytes(const Slice& input, size_t headerBytes) {
  if (input.size() < headerBytes) return 0;
  Slice rest(input.data() + headerBytes, input.size() - headerBytes);
  uint64_t length = 0;
  return TakeVarint(&rest, &length) && length <= rest.size() ? input.size() - rest.size() + length : 0;
}

uint64_t JsonBytes(const Slice& input) {
  switch (input.empty() ? 0 : ByteAt(input, 0)) {
    case 0x01: case 0x03: return input.size() < 9 ? 0 : 1ull + Load<uint32_t>(input.data() + 5);  // object, array
    case 0x04: return 2;                                                                          // literal
    case 0x09: case 0x0a: case 0x0b: case 0x0e: case 0x0f: case 0x10: return 9;                   // numbers, times
    case 0x0c: return SizedJsonBytes(input, 1);                                                   // string
    case 0x0d: return SizedJsonBytes(input, 2);                                                   // opaque
    case 0x11: return 13;                                                                         // duration
    default: return 0;
  }
}

size_t DigitBytes(size_t digits) { return digits / kDigitsPerWord * 4 + kBytesOfDigits[digits % kDigitsPerWord]; }

}  // namespace

bool TakeDatum(Slice* input, Datum* datum) {
  if (input->empty()) return false;
  const uint8_t flag = ByteAt(*input, 0);
  input->remove_prefix(1);
  uint64_t length = 0;
  switch (flag) {
    case 0x00:
      datum->type = Datum::kNull;
      return true;
    case 0x01: return TakePayload(input, Datum::kComparableBytes, ComparableBytes(*input), datum);
    case 0x02: return TakeVarint(input, &length) && TakePayload(input, Datum::kBytes, Unzigzag(length), datum);
    case 0x03: case 0x07: return TakeWord(input, Datum::kInteger, kSignBit, datum);
    case 0x04: return TakeWord(input, Datum::kInteger, 0, datum);
    case 0x05: return TakeWord(input, Datum::kReal, 0, datum);
    case 0x06: return TakePayload(input, Datum::kDecimal, DecimalBytes(*input), datum);
    case 0x08: case 0x09:
      datum->type = Datum::kInteger;
      if (!TakeVarint(input, &datum->bits)) return false;
      if (flag == 0x08) datum->bits = Unzigzag(datum->bits);
      return true;
    case 0x0a: return TakePayload(input, Datum::kJson, JsonBytes(*input), datum);
    case 0x14: return input->size() >= 4 && TakePayload(input, Datum::kVector, 4 + 4ull * Load<uint32_t>(input->data()), datum);
    default: return false;
  }
}

size_t DecimalBytes(const Slice& input) {
  if (input.size() < 2) return 0;
  const size_t precision = ByteAt(input, 0);
  const size_t scale = ByteAt(input, 1);
  if (precision == 0 || precision > kPrecisionMax || scale > precision) return 0;
  return 2 + DigitBytes(precision - scale) + DigitBytes(scale);
}

double UnscaledDecimal(const Slice& decimal) {
  const size_t scale = ByteAt(decimal, 1);
  const size_t whole = ByteAt(decimal, 0) - scale;
  // The top bit is set for a positive number. All bits of a negative one are inverted.
  const uint8_t invert = ByteAt(decimal, 2) & 0x80 ? 0 : 0xff;
  size_t at = 2;
  double value = 0;
  bool isValid = true;
  const auto append = [&](size_t digits) {
    uint32_t word = 0;
    for (const size_t end = at + kBytesOfDigits[digits]; at < end; at++) {
      word = word << 8 | static_cast<uint8_t>(ByteAt(decimal, at) ^ invert ^ (at == 2 ? 0x80 : 0));
    }
    isValid &= word < kPowersOfTen[digits];
    value = value * kPowersOfTen[digits] + word;
  };
  append(whole % kDigitsPerWord);
  for (size_t words = whole / kDigitsPerWord + scale / kDigitsPerWord; words > 0; words--) append(kDigitsPerWord);
  append(scale % kDigitsPerWord);
  if (!isValid || value >= 0x1p53) return std::numeric_limits<double>::quiet_NaN();
  return invert != 0 ? 0 - value : value;
}

}  // namespace karst::coprocessor
