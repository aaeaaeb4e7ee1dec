#include "memtable.h"

#include <pthread.h>

#include <atomic>
#include <new>

#include "../common/bytes.h"
#include "../mvcc/recent_versions.h"
#include "key_tree.h"

namespace karst {
namespace {

using rocksdb::MemTableRep;
using rocksdb::Slice;

/** A reader that always comes in time must not keep the writer out for ever, as std::shared_mutex would let him. */
class WritersFirst {
 public:
  WritersFirst() {
    pthread_rwlockattr_t kind;
    pthread_rwlockattr_init(&kind);
    pthread_rwlockattr_setkind_np(&kind, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
    pthread_rwlock_init(&lock_, &kind);
    pthread_rwlockattr_destroy(&kind);
  }
  ~WritersFirst() { pthread_rwlock_destroy(&lock_); }
  WritersFirst(const WritersFirst&) = delete;
  void Read() { pthread_rwlock_rdlock(&lock_); }
  void Write() { pthread_rwlock_wrlock(&lock_); }
  void Leave() { pthread_rwlock_unlock(&lock_); }

 private:
  pthread_rwlock_t lock_;
};

/** Memory of an arena, whose class RocksDB's headers only name. It begins with what an allocator is. */
class Borrowed : public MemTableRep {
 public:
  explicit Borrowed(rocksdb::Arena* arena) : MemTableRep(reinterpret_cast<rocksdb::Allocator*>(arena)) {}
  void Insert(rocksdb::KeyHandle) override {}
  bool Contains(const char*) const override { return false; }
  size_t ApproximateMemoryUsage() override { return 0; }
  Iterator* GetIterator(rocksdb::Arena*) override { return nullptr; }
};

class TreeMemtable : public MemTableRep {
 public:
  TreeMemtable(const KeyComparator& keys, rocksdb::Allocator* allocator, std::shared_ptr<InsertionLogs> logs)
      : MemTableRep(allocator), keys_(keys), tree_(FromArena()), logs_(std::move(logs)), log_(FromArena()) {
    if (logs_ != nullptr) logs_->Register(&log_);
  }
  /** RocksDB destroys the arena after the table, so a search never reads freed entries. */
  ~TreeMemtable() override {
    if (logs_ != nullptr) logs_->Unregister(&log_);
  }

  void Insert(rocksdb::KeyHandle handle) override { InsertKey(handle); }
  bool InsertKey(rocksdb::KeyHandle handle) override {
    lock_.Write();
    const bool isNew = tree_.Insert(static_cast<const char*>(handle));
    lock_.Leave();
    if (logs_ != nullptr) log_.Add(static_cast<const char*>(handle));
    return isNew;
  }

  bool Contains(const char* entry) const override {
    const Reading reading(*this);
    const KeyTree::Place place = tree_.Seek(keys_.decode_key(entry));
    return place.entry != nullptr && keys_(place.entry, entry) == 0;
  }

  void MarkReadOnly() override { isReadOnly_.store(true, std::memory_order_release); }
  /** All of it is the arena's. */
  size_t ApproximateMemoryUsage() override { return 0; }

  uint64_t ApproximateNumEntries(const Slice& start, const Slice& end) override {
    const Reading reading(*this);
    const uint64_t before = tree_.Rank(start);
    const uint64_t through = tree_.Rank(end);
    return through > before ? through - before : 0;
  }

  /** RocksDB's own Get asks for one without an arena, and neither keeps nor deletes it. */
  Iterator* GetDynamicPrefixIterator(rocksdb::Arena* arena) override {
    if (arena != nullptr) return GetIterator(arena);
    alignas(Glance) static thread_local char place[sizeof(Glance)];
    return new (place) Glance(*this);
  }

  Iterator* GetIterator(rocksdb::Arena* arena) override {
    if (arena == nullptr) return new Walk(*this);
    char* at;
    Borrowed(arena).Allocate(sizeof(Walk) + alignof(Walk) - 1, &at);
    return new (reinterpret_cast<void*>(AlignUp(reinterpret_cast<uintptr_t>(at), alignof(Walk)))) Walk(*this);
  }

 private:
  std::function<char*(size_t)> FromArena() {
    return [this](size_t size) {
      char* at;
      Allocate(size, &at);
      return at;
    };
  }

  /** A table that nobody writes to any more needs no lock. */
  class Reading {
   public:
    explicit Reading(const TreeMemtable& table) : lock_(table.isReadOnly_.load(std::memory_order_acquire) ? nullptr : &table.lock_) {
      if (lock_ != nullptr) lock_->Read();
    }
    ~Reading() {
      if (lock_ != nullptr) lock_->Leave();
    }
    Reading(const Reading&) = delete;

   private:
    WritersFirst* lock_;
  };

  /** Stands on an entry, which stays where it is while others come around it. */
  class Walk : public Iterator {
   public:
    explicit Walk(const TreeMemtable& table) : table_(table) {}
    bool Valid() const override { return place_.entry != nullptr; }
    const char* key() const override { return place_.entry; }

    void Next() override {
      const Reading reading(table_);
      table_.tree_.Renew(&place_);
      table_.tree_.Next(&place_);
    }
    void Prev() override {
      const Reading reading(table_);
      table_.tree_.Renew(&place_);
      table_.tree_.Previous(&place_);
    }
    void Seek(const Slice& key, const char* entry) override {
      const Reading reading(table_);
      place_ = table_.tree_.Seek(KeyOf(key, entry));
    }
    void SeekForPrev(const Slice& key, const char* entry) override {
      const Reading reading(table_);
      const Slice target = KeyOf(key, entry);
      place_ = table_.tree_.Seek(target);
      if (place_.entry == nullptr || table_.keys_(place_.entry, target) > 0) table_.tree_.Previous(&place_);
    }
    void SeekToFirst() override {
      const Reading reading(table_);
      place_ = table_.tree_.First();
    }
    void SeekToLast() override {
      const Reading reading(table_);
      place_ = table_.tree_.End();
      table_.tree_.Previous(&place_);
    }

   private:
    /** RocksDB gives either form. */
    Slice KeyOf(const Slice& key, const char* entry) const { return entry == nullptr ? key : table_.keys_.decode_key(entry); }

    const TreeMemtable& table_;
    KeyTree::Place place_;
  };

  /** Of a thread, for the moment. Who deletes it all the same does no harm. */
  class Glance : public Walk {
   public:
    using Walk::Walk;
    static void* operator new(size_t, void* place) { return place; }
    static void operator delete(void*) {}
    static void operator delete(void*, void*) {}
  };

  const KeyComparator& keys_;
  mutable WritersFirst lock_;
  std::atomic<bool> isReadOnly_{false};
  KeyTree tree_;
  const std::shared_ptr<InsertionLogs> logs_;
  InsertionLog log_;
};

class TreeMemtables : public rocksdb::MemTableRepFactory {
 public:
  explicit TreeMemtables(std::shared_ptr<InsertionLogs> logs) : logs_(std::move(logs)) {}
  const char* Name() const override { return "karst.KeyTree"; }
  MemTableRep* CreateMemTableRep(
      const MemTableRep::KeyComparator& keys, rocksdb::Allocator* allocator, const rocksdb::SliceTransform*, rocksdb::Logger*) override {
    return new TreeMemtable(keys, allocator, logs_);
  }
  bool CanHandleDuplicatedKey() const override { return true; }

 private:
  const std::shared_ptr<InsertionLogs> logs_;
};

}  // namespace

std::shared_ptr<rocksdb::MemTableRepFactory> NewTreeMemtables(std::shared_ptr<InsertionLogs> logs) {
  return std::make_shared<TreeMemtables>(std::move(logs));
}

}  // namespace karst
