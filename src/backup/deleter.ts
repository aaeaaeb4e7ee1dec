/** Deletes the files that `prune` has chosen, and counts them. A file that the storage protects stays. */
import type { BackupError } from './errors.js'
import type { BackupStorage } from './storage/api.js'

const batchFiles = 4_096

export async function* batchesOf(names: AsyncIterable<string>): AsyncGenerator<string[], void> {
  const batch: string[] = []
  for await (const name of names) if (batch.push(name) === batchFiles) yield batch.splice(0)
  if (batch.length > 0) yield batch
}

export class Deleter {
  /** The numbers of the files that were deleted, and of those that the storage has refused to delete. */
  count = 0
  refused = 0
  /** The first refusal. */
  refusal: BackupError | undefined

  constructor(
    readonly storage: BackupStorage,
    readonly isDryRun: boolean,
  ) {}

  /** @returns whether all are gone */
  async paths(paths: readonly string[]): Promise<boolean> {
    let refused = 0
    const onRefused = (error: BackupError): void => {
      refused++
      this.refusal ??= error
    }
    if (!this.isDryRun && paths.length > 0) await this.storage.delete(paths, onRefused)
    this.count += paths.length - refused
    this.refused += refused
    return refused === 0
  }

  /** Removes a folder whose files are gone. */
  async emptied(folder: string): Promise<void> {
    if (!this.isDryRun) await this.storage.removeFolder?.(folder)
  }

  /**
   * It deletes while it lists, because a backup can have tens of millions of files.
   * @param first  the files at the top to delete before the others, in this order
   * @param last  the prefixes of the few to delete after them
   * @returns whether all are gone
   */
  async folder(name: string, first: readonly string[], last: readonly string[] = []): Promise<boolean> {
    const inFolder = (path: string): string => `${name}/${path}`
    const isLast = (path: string): boolean => last.some(prefix => path.startsWith(prefix))
    const top = first.length === 0 ? undefined : await this.storage.sizes(name)
    for (const path of first) if (top?.has(path) === true && !(await this.paths([inFolder(path)]))) return false
    const lastPaths: string[] = []
    let isGone = true
    for await (const paths of batchesOf(this.storage.files(name))) {
      lastPaths.push(...paths.filter(isLast))
      if (!(await this.paths(paths.filter(path => !isLast(path) && !first.includes(path)).map(inFolder))))
        isGone = false
    }
    if (!isGone || !(await this.paths(lastPaths.map(inFolder)))) return false
    await this.emptied(name)
    return true
  }
}
