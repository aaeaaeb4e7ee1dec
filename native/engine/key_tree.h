// The keys of a memtable in order. A skip list follows a pointer to another cache line for each comparison, some twenty a key.
#pragma once
#include <rocksdb/slice.h>

#include <cstdint>
#include <functional>

namespace karst {

/**
 * A B+ tree of RocksDB's memtable entries (length, internal key, value: the format is frozen). Of each key a node has the 8 bytes behind
 * what all its keys have in common, beside each other: whole keys are compared only where those are the same.
 *
 * Entries and nodes stay where they are until the memory that they came from goes. One writer, or any number of readers.
 */
class KeyTree {
 public:
  /** @param allocate  memory that stays as long as the tree, aligned or not */
  explicit KeyTree(std::function<char*(size_t)> allocate);

  /** A place in the tree. Writers make it stale, and `Renew` finds it again. */
  struct Place;

  /** @returns false: this key is there with this sequence number, and stays as it was */
  bool Insert(const char* entry);
  /** The first entry that is not before an internal key. */
  Place Seek(const rocksdb::Slice& key) const;
  Place First() const;
  /** Behind the last entry. */
  Place End() const;
  /** Where it stands now. */
  void Renew(Place* place) const;
  void Next(Place* place) const;
  /** To the entry before; to nowhere when there is none. */
  void Previous(Place* place) const;
  /** How many entries are before a key; rough. */
  uint64_t Rank(const rocksdb::Slice& key) const;

 private:
  static constexpr int kWidth = 64;
  static constexpr size_t kCommonMax = 48;
  static constexpr int kDepthMax = 16;
  struct Node;
  struct Leaf;
  struct Inner;
  struct Path;

  static Place At(const Leaf* leaf, int index);
  template <typename T>
  T* Make();
  Leaf* Descend(const rocksdb::Slice& key, Path* path) const;
  void Split(Leaf* leaf, int at, const char* entry, Path* path);
  void AddChild(Path* path, Node* child);

  const std::function<char*(size_t)> allocate_;
  Node* root_;
  Leaf* first_;
  Leaf* last_;
  uint64_t count_ = 0;
};

struct KeyTree::Place {
  const Leaf* leaf = nullptr;
  int index = 0;
  uint32_t version = 0;
  /** nullptr: nowhere, or behind the last. */
  const char* entry = nullptr;
};

}  // namespace karst
