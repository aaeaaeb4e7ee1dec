#include "raft_log_ciphers.h"

#include <algorithm>
#include <cstring>
#include <iterator>
#include <utility>

namespace karst {

std::array<uint8_t, CipherMark::kBytes> CipherMark::Of(const Keystream& stream, const Seal& seal) {
  std::array<uint8_t, kBytes> body{};
  Store<uint64_t>(body.data(), stream.keyId());
  std::memcpy(&body[8], stream.iv.data(), kIvBytes);
  Store<uint32_t>(&body[kCrcAt], Crc32c(body.data(), kCrcAt, seal.crcSeed));
  return body;
}

bool CipherMark::IsIntact(const uint8_t* body, uint64_t bytes, const Seal& seal) {
  return seal.keyed && bytes == kBytes && Load<uint64_t>(body + kCrcAt) == Crc32c(body, kCrcAt, seal.crcSeed);
}

bool ApplyToPayload(const Keystream& stream, uint8_t* record, uint64_t offset) {
  const Record header{record};
  if (header.kind() != kEntry && header.kind() != kState) return true;
  return stream.Apply(offset + kRecordHeaderBytes, record + kRecordHeaderBytes, header.payloadBytes());
}

void LogCiphers::Begin(Position at, Keystream stream) {
  if (stream.key != nullptr || At(at).key != nullptr) runs_[at.Packed()] = std::move(stream);
}

Keystream LogCiphers::At(Position at) const {
  const auto after = runs_.upper_bound(at.Packed());
  if (after == runs_.begin() || std::prev(after)->first >> 32U != at.segment) return {};
  return std::prev(after)->second;
}

void LogCiphers::Forget(uint32_t segment) {
  runs_.erase(runs_.lower_bound(Position{segment, 0}.Packed()), runs_.upper_bound(Position{segment, UINT32_MAX}.Packed()));
}

uint64_t LogCiphers::Count(uint32_t segment, uint64_t end, std::map<uint64_t, uint64_t>* bytes) const {
  const auto pastLast = runs_.upper_bound(Position{segment, UINT32_MAX}.Packed());
  uint64_t sum = 0;
  for (auto run = runs_.lower_bound(Position{segment, 0}.Packed()); run != pastLast; ++run) {
    if (run->second.key == nullptr) continue;
    const uint64_t from = static_cast<uint32_t>(run->first);
    const uint64_t to = std::next(run) == pastLast ? std::max(end, from + 1) : static_cast<uint32_t>(std::next(run)->first);
    (*bytes)[run->second.keyId()] += to - from;
    sum += to - from;
  }
  return sum;
}

uint32_t LogCiphers::NewestWithOtherKey(uint64_t keyId) const {
  const auto isOther = [keyId](const auto& run) { return run.second.key != nullptr && run.second.keyId() != keyId; };
  const auto found = std::find_if(runs_.rbegin(), runs_.rend(), isOther);
  return found == runs_.rend() ? 0 : static_cast<uint32_t>(found->first >> 32U);
}

}  // namespace karst
