#include "key_tree.h"

#include <algorithm>
#include <cstring>
#include <new>

#include "../common/bytes.h"

namespace karst {
namespace {

using rocksdb::Slice;

constexpr size_t kCacheLine = 64;
/** Behind the user's key: sequence number and type. The newest comes first. */
constexpr size_t kTagBytes = 8;

/** As rocksdb::GetLengthPrefixedSlice, but inline: each comparison needs it. */
Slice InternalKeyOf(const char* entry) {
  uint32_t size = 0;
  for (int shift = 0;; shift += 7) {
    const auto byte = static_cast<uint8_t>(*entry++);
    size |= uint32_t{byte & 0x7fu} << shift;
    if (byte < 0x80) return {entry, size};
  }
}

Slice UserKeyOf(const Slice& key) { return {key.data(), key.size() - kTagBytes}; }
Slice UserKeyOf(const char* entry) { return UserKeyOf(InternalKeyOf(entry)); }

uint64_t TagOf(const Slice& key) { return Load<uint64_t>(key.data() + key.size() - kTagBytes); }

/** As RocksDB orders internal keys by its bytewise comparator. */
int Compare(const Slice& left, const Slice& right) {
  const int order = UserKeyOf(left).compare(UserKeyOf(right));
  if (order != 0) return order;
  const uint64_t ours = TagOf(left);
  const uint64_t theirs = TagOf(right);
  return ours > theirs ? -1 : ours < theirs ? 1 : 0;
}

/** The 8 bytes of a key from `from` on, as a number that has their order. Where they are the same, the keys need not be. */
uint64_t HeadOf(const Slice& user, size_t from) {
  uint64_t head = 0;
  if (user.size() > from) std::memcpy(&head, user.data() + from, std::min<size_t>(user.size() - from, sizeof(head)));
  return __builtin_bswap64(head);
}

}  // namespace

struct KeyTree::Node {
  uint16_t count = 0;
  uint8_t commonBytes = 0;
  bool isLeaf = true;
  /** Of a leaf: moves with each change. */
  uint32_t version = 0;
  char common[kCommonMax];
  uint64_t heads[kWidth];
  /** Of an inner node: child i has no key before it, but for the first child of all. */
  const char* entries[kWidth];

  bool IsFull() const { return count == kWidth; }
  template <bool kIsBehindEqual>
  int Search(const Slice& key) const;
  void Add(int at, const char* entry);
  void MoveTail(int from, Node* to);
  void Renew();
  void Prefetch() const {
    for (size_t at = 0; at < offsetof(Node, entries); at += kCacheLine) __builtin_prefetch(reinterpret_cast<const char*>(this) + at);
  }
};

struct KeyTree::Leaf : Node {
  Leaf* next = nullptr;
  Leaf* previous = nullptr;
};

struct KeyTree::Inner : Node {
  Node* children[kWidth];

  void AddChild(int at, Node* child) {
    std::memmove(children + at + 1, children + at, (count - at) * sizeof(Node*));
    children[at] = child;
    Add(at, child->entries[0]);
  }
  /** The first child of all takes keys from before its own entry here: no other child may come to stand between them. */
  void RenewFirst() {
    if (entries[0] == children[0]->entries[0]) return;
    entries[0] = children[0]->entries[0];
    Renew();
  }
};

/** From the root to a leaf. */
struct KeyTree::Path {
  int depth = 0;
  Inner* nodes[kDepthMax];
  int slots[kDepthMax];
};

// ---- a node ----

/** @returns of the entries in order, how many are before the key; with `kIsBehindEqual` also one that is the same */
template <bool kIsBehindEqual>
int KeyTree::Node::Search(const Slice& key) const {
  const Slice user = UserKeyOf(key);
  const size_t shared = std::min<size_t>(commonBytes, user.size());
  const int order = std::memcmp(user.data(), common, shared);
  if (order != 0) return order < 0 ? 0 : count;
  if (shared < commonBytes) return 0;
  const uint64_t head = HeadOf(user, shared);
  int low = static_cast<int>(std::lower_bound(heads, heads + count, head) - heads);
  if (low == count || heads[low] != head) return low;
  int high = static_cast<int>(std::upper_bound(heads + low, heads + count, head) - heads);
  while (low < high) {
    const int middle = (low + high) / 2;
    const int place = Compare(InternalKeyOf(entries[middle]), key);
    if (place < 0 || (kIsBehindEqual && place == 0)) low = middle + 1;
    else high = middle;
  }
  return low;
}

void KeyTree::Node::Add(int at, const char* entry) {
  std::memmove(entries + at + 1, entries + at, (count - at) * sizeof(const char*));
  std::memmove(heads + at + 1, heads + at, (count - at) * sizeof(uint64_t));
  entries[at] = entry;
  count++;
  version++;
  const Slice user = UserKeyOf(entry);
  const bool fits = count > 1 && user.size() >= commonBytes && std::memcmp(user.data(), common, commonBytes) == 0;
  if (fits) heads[at] = HeadOf(user, commonBytes);
  else Renew();
}

void KeyTree::Node::MoveTail(int from, Node* to) {
  to->count = static_cast<uint16_t>(count - from);
  std::memcpy(to->entries, entries + from, to->count * sizeof(const char*));
  count = static_cast<uint16_t>(from);
  version++;
  Renew();
  to->Renew();
}

/** What the first and the last key have in common, all have. */
void KeyTree::Node::Renew() {
  if (count == 0) return;
  const Slice first = UserKeyOf(entries[0]);
  commonBytes = static_cast<uint8_t>(std::min(first.difference_offset(UserKeyOf(entries[count - 1])), kCommonMax));
  std::memcpy(common, first.data(), commonBytes);
  for (int i = 0; i < count; i++) heads[i] = HeadOf(UserKeyOf(entries[i]), commonBytes);
}

// ---- the tree ----

KeyTree::KeyTree(std::function<char*(size_t)> allocate) : allocate_(std::move(allocate)) { root_ = first_ = last_ = Make<Leaf>(); }

template <typename T>
T* KeyTree::Make() {
  const char* at = allocate_(sizeof(T) + kCacheLine - 1);
  return new (reinterpret_cast<void*>(AlignUp(reinterpret_cast<uintptr_t>(at), kCacheLine))) T();
}

KeyTree::Leaf* KeyTree::Descend(const Slice& key, Path* path) const {
  Node* node = root_;
  while (!node->isLeaf) {
    auto* inner = static_cast<Inner*>(node);
    const int slot = std::max(inner->Search<true>(key) - 1, 0);
    if (path != nullptr) {
      path->nodes[path->depth] = inner;
      path->slots[path->depth++] = slot;
    }
    node = inner->children[slot];
    node->Prefetch();
  }
  return static_cast<Leaf*>(node);
}

// hot path: bench put, bench txn
bool KeyTree::Insert(const char* entry) {
  const Slice key = InternalKeyOf(entry);
  Path path;
  Leaf* leaf = Descend(key, &path);
  const int at = leaf->Search<false>(key);
  if (at < leaf->count && Compare(InternalKeyOf(leaf->entries[at]), key) == 0) return false;
  if (leaf->IsFull()) Split(leaf, at, entry, &path);
  else leaf->Add(at, entry);
  count_++;
  return true;
}

/** Keys that come in order leave full leaves behind. */
void KeyTree::Split(Leaf* leaf, int at, const char* entry, Path* path) {
  auto* right = Make<Leaf>();
  const int kept = at == kWidth && leaf == last_ ? kWidth : kWidth / 2;
  leaf->MoveTail(kept, right);
  right->previous = leaf;
  right->next = leaf->next;
  (leaf == last_ ? last_ : leaf->next->previous) = right;
  leaf->next = right;
  if (at > kept || kept == kWidth) right->Add(at - kept, entry);
  else leaf->Add(at, entry);
  AddChild(path, right);
}

/** Behind the one that the path goes through. */
void KeyTree::AddChild(Path* path, Node* child) {
  while (path->depth > 0) {
    Inner* parent = path->nodes[--path->depth];
    const int at = path->slots[path->depth] + 1;
    parent->RenewFirst();
    if (!parent->IsFull()) return parent->AddChild(at, child);
    auto* right = Make<Inner>();
    right->isLeaf = false;
    const int kept = at == kWidth ? kWidth - 1 : kWidth / 2;
    std::memcpy(right->children, parent->children + kept, (kWidth - kept) * sizeof(Node*));
    parent->MoveTail(kept, right);
    if (at > kept) right->AddChild(at - kept, child);
    else parent->AddChild(at, child);
    child = right;
  }
  auto* top = Make<Inner>();
  top->isLeaf = false;
  top->AddChild(0, root_);
  top->AddChild(1, child);
  root_ = top;
}

// ---- places ----

KeyTree::Place KeyTree::At(const Leaf* leaf, int index) {
  return {leaf, index, leaf->version, index < leaf->count ? leaf->entries[index] : nullptr};
}

KeyTree::Place KeyTree::Seek(const Slice& key) const {
  const Leaf* leaf = Descend(key, nullptr);
  const int index = leaf->Search<false>(key);
  return index == leaf->count && leaf->next != nullptr ? At(leaf->next, 0) : At(leaf, index);
}

KeyTree::Place KeyTree::First() const { return At(first_, 0); }
KeyTree::Place KeyTree::End() const { return At(last_, last_->count); }

void KeyTree::Renew(Place* place) const {
  if (place->leaf->version == place->version) return;
  *place = place->entry == nullptr ? End() : Seek(InternalKeyOf(place->entry));
}

void KeyTree::Next(Place* place) const {
  const Leaf* leaf = place->leaf;
  *place = place->index + 1 < leaf->count || leaf->next == nullptr ? At(leaf, place->index + 1) : At(leaf->next, 0);
}

void KeyTree::Previous(Place* place) const {
  const Leaf* leaf = place->leaf;
  if (place->index > 0) *place = At(leaf, place->index - 1);
  else if (leaf->previous != nullptr) *place = At(leaf->previous, leaf->previous->count - 1);
  else *place = {};
}

uint64_t KeyTree::Rank(const Slice& key) const {
  Path path;
  const Leaf* leaf = Descend(key, &path);
  double share = leaf->count == 0 ? 0 : static_cast<double>(leaf->Search<false>(key)) / leaf->count;
  while (path.depth > 0) {
    path.depth--;
    share = (path.slots[path.depth] + share) / path.nodes[path.depth]->count;
  }
  return static_cast<uint64_t>(share * static_cast<double>(count_));
}

}  // namespace karst
