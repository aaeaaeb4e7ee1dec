#include "key_ring.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/rand.h>

#include <algorithm>
#include <cinttypes>
#include <cstdio>

namespace karst {
namespace {

constexpr size_t kAesBlockBytes = 16;
/** OpenSSL takes sizes as int. */
constexpr size_t kCipherCallBytesMax = size_t{1} << 30U;

/** A 128-bit big-endian sum. */
Iv CounterAt(Iv counter, uint64_t blocks) {
  for (size_t at = counter.size(); at > 0 && blocks > 0; at--) {
    blocks += counter[at - 1];
    counter[at - 1] = static_cast<uint8_t>(blocks);
    blocks >>= 8U;
  }
  return counter;
}

bool EncryptInPlace(EVP_CIPHER_CTX* context, uint8_t* data, size_t size) {
  for (size_t at = 0; at < size; at += kCipherCallBytesMax) {
    int written = 0;
    const int count = static_cast<int>(std::min(size - at, kCipherCallBytesMax));
    if (EVP_EncryptUpdate(context, data + at, &written, data + at, count) != 1 || written != count) return false;
  }
  return true;
}

}  // namespace

DataKey::~DataKey() {
  for (EVP_CIPHER_CTX* context : contexts_) EVP_CIPHER_CTX_free(context);
  OPENSSL_cleanse(bytes_.data(), bytes_.size());
}

EVP_CIPHER_CTX* DataKey::TakeContext() const {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (!contexts_.empty()) {
      EVP_CIPHER_CTX* context = contexts_.back();
      contexts_.pop_back();
      return context;
    }
  }
  const EVP_CIPHER* cipher = bytes_.size() == 16 ? EVP_aes_128_ctr() : bytes_.size() == 24 ? EVP_aes_192_ctr() : EVP_aes_256_ctr();
  EVP_CIPHER_CTX* context = EVP_CIPHER_CTX_new();
  if (context != nullptr && EVP_EncryptInit_ex(context, cipher, nullptr, bytes_.data(), nullptr) == 1) return context;
  EVP_CIPHER_CTX_free(context);
  return nullptr;
}

bool DataKey::Apply(const Iv& iv, uint64_t offset, void* data, size_t size) const {
  if (size == 0) return true;
  EVP_CIPHER_CTX* context = TakeContext();
  if (context == nullptr) return false;
  const Iv counter = CounterAt(iv, offset / kAesBlockBytes);
  std::array<uint8_t, kAesBlockBytes> skipped{};
  const bool isDone = EVP_EncryptInit_ex(context, nullptr, nullptr, nullptr, counter.data()) == 1 &&
                      EncryptInPlace(context, skipped.data(), offset % kAesBlockBytes) &&
                      EncryptInPlace(context, static_cast<uint8_t*>(data), size);
  const std::lock_guard<std::mutex> lock(mutex_);
  contexts_.push_back(context);
  return isDone;
}

void KeyRing::Add(uint64_t id, const uint8_t* bytes, size_t size) {
  const std::lock_guard<std::mutex> lock(mutex_);
  keys_.emplace(id, std::make_shared<const DataKey>(id, bytes, size));
}

void KeyRing::Remove(uint64_t id) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (id != currentId_) keys_.erase(id);
}

bool KeyRing::Use(uint64_t id) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (keys_.count(id) == 0) return false;
  currentId_ = id;
  return true;
}

std::shared_ptr<const DataKey> KeyRing::Find(uint64_t id) const {
  const std::lock_guard<std::mutex> lock(mutex_);
  const auto found = keys_.find(id);
  return found == keys_.end() ? nullptr : found->second;
}

bool KeyRing::NewKeystream(Keystream* stream) const {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    stream->key = currentId_ == kPlaintextKey ? nullptr : keys_.at(currentId_);
  }
  return stream->key == nullptr || RAND_bytes(stream->iv.data(), kIvBytes) == 1;
}

std::string MissingKeyText(uint64_t id, const std::string& path) {
  std::array<char, 20> hex{};
  (void)std::snprintf(hex.data(), hex.size(), "%012" PRIx64, id);
  return std::string("data key ") + hex.data() + " is missing for " + path;
}

}  // namespace karst
