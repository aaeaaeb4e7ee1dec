// The data keys of one data folder, and AES-CTR under them. The cipher and the random numbers are OpenSSL's, which Node exports.
#pragma once
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

struct evp_cipher_ctx_st;

namespace karst {

/** The key id that stands for no encryption. */
constexpr uint64_t kPlaintextKey = 0;
constexpr size_t kIvBytes = 16;
using Iv = std::array<uint8_t, kIvBytes>;

/** An AES key of 16, 24 or 32 bytes. Any thread may use it. */
class DataKey {
 public:
  DataKey(uint64_t id, const uint8_t* bytes, size_t size) : id_(id), bytes_(bytes, bytes + size) {}
  DataKey(const DataKey&) = delete;
  DataKey& operator=(const DataKey&) = delete;
  ~DataKey();

  uint64_t id() const { return id_; }
  /** XORs the keystream from byte `offset` on into `data`. Byte n is in counter block `iv + n / 16`. @returns false if OpenSSL fails */
  bool Apply(const Iv& iv, uint64_t offset, void* data, size_t size) const;

 private:
  evp_cipher_ctx_st* TakeContext() const;

  const uint64_t id_;
  std::vector<uint8_t> bytes_;
  mutable std::mutex mutex_;
  /** Idle contexts with the key schedule in place: at most one for each thread that has used the key at the same time. */
  mutable std::vector<evp_cipher_ctx_st*> contexts_;
};

/** A key and an IV. Without a key it leaves data as it is. The writer must use each offset for one plaintext only. */
struct Keystream {
  std::shared_ptr<const DataKey> key;
  Iv iv{};

  uint64_t keyId() const { return key == nullptr ? kPlaintextKey : key->id(); }
  bool Apply(uint64_t offset, void* data, size_t size) const { return key == nullptr || key->Apply(iv, offset, data, size); }
};

/** Any thread may call it. */
class KeyRing {
 public:
  void Add(uint64_t id, const uint8_t* bytes, size_t size);
  /** Readers that have the key keep it. */
  void Remove(uint64_t id);
  /** Chooses the key of new keystreams. @returns false if there is no such key */
  bool Use(uint64_t id);
  uint64_t currentId() const { return currentId_; }
  /** @returns nullptr if there is no such key */
  std::shared_ptr<const DataKey> Find(uint64_t id) const;
  /** The current key with a random IV. @returns false if OpenSSL has no random numbers */
  bool NewKeystream(Keystream* stream) const;

 private:
  mutable std::mutex mutex_;
  std::map<uint64_t, std::shared_ptr<const DataKey>> keys_;
  std::atomic<uint64_t> currentId_{kPlaintextKey};
};

/** The error text for a key that the ring lacks. src/runtime/files/folder-errors.ts recognises it. */
std::string MissingKeyText(uint64_t id, const std::string& path);

}  // namespace karst
