/** Follows the size of a store's folder through inotify. Listing thousands of files would take longer than a peak lasts. */
import { readdirSync, statSync, watch, type FSWatcher } from 'node:fs'
import { join } from 'node:path'

interface File {
  bytes: number
  /** The number of its names. An ingest links a staged file into the engine, and its bytes count once. */
  links: number
}

export class FolderMonitor {
  /** The size of all files. */
  bytes = 0
  /** The most that `bytes` has been. The caller may reset it. */
  peakBytes = 0
  /** The size of the engine's tables, with those that a compaction is still writing. */
  tableBytes = 0
  tablesCreated = 0
  /** The bytes added to the engine's MANIFEST, OPTIONS and LOG files. */
  metadataWrittenBytes = 0
  tableChangedAtMs = performance.now()
  readonly #folders: readonly string[]
  readonly #watchers: readonly FSWatcher[]
  readonly #names = new Map<string, { readonly inode: number; readonly bytes: number }>()
  readonly #files = new Map<number, File>()

  /** @param folders  they must exist, and their subfolders are not followed */
  constructor(folders: readonly string[]) {
    this.#folders = folders
    this.#watchers = folders.map(folder =>
      watch(folder, { persistent: false }, (_event, name) => {
        if (name !== null) this.#update(join(folder, name))
      }),
    )
    this.rescan()
  }

  /** Catches up with events that are still queued, or that the kernel dropped from a full queue. */
  rescan(): void {
    const found = new Set(this.#folders.flatMap(folder => readdirSync(folder).map(name => join(folder, name))))
    for (const path of this.#names.keys()) if (!found.has(path)) this.#update(path)
    for (const path of found) this.#update(path)
  }

  close(): void {
    for (const watcher of this.#watchers) watcher.close()
  }

  #update(path: string): void {
    const stat = statSync(path, { throwIfNoEntry: false })
    const before = this.#names.get(path)
    const now = stat?.isFile() === true ? { inode: stat.ino, bytes: stat.size } : undefined
    if (before?.inode === now?.inode && before?.bytes === now?.bytes) return
    this.#count(path, (now?.bytes ?? 0) - (before?.bytes ?? 0), before === undefined)
    if (before !== undefined) this.#unlink(before.inode)
    if (now === undefined) this.#names.delete(path)
    else {
      this.#names.set(path, now)
      this.#link(now.inode, now.bytes)
    }
  }

  #count(path: string, addedBytes: number, isNew: boolean): void {
    if (/\/db\/(MANIFEST-\d+|OPTIONS-\d+|LOG)$/.test(path)) this.metadataWrittenBytes += Math.max(0, addedBytes)
    if (!/\/db\/\d+\.sst$/.test(path)) return
    this.tableBytes += addedBytes
    this.tableChangedAtMs = performance.now()
    if (isNew) this.tablesCreated++
  }

  #link(inode: number, bytes: number): void {
    const file = this.#files.get(inode) ?? { bytes: 0, links: 0 }
    this.#files.set(inode, { bytes, links: file.links + 1 })
    this.bytes += bytes - file.bytes
    this.peakBytes = Math.max(this.peakBytes, this.bytes)
  }

  #unlink(inode: number): void {
    const file = this.#files.get(inode)!
    if (--file.links > 0) return
    this.#files.delete(inode)
    this.bytes -= file.bytes
  }
}
