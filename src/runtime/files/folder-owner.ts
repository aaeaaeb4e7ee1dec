/** Lets root create a data folder for a node that runs as another user. */
import { existsSync, lchownSync, readdirSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'

/**
 * Call it before the folder is filled, and the function that it returns afterwards. That gives everything new to the owner of the folder,
 * or of the nearest folder above it that existed. It does nothing unless this process is root.
 */
export function inheritOwner(path: string): () => void {
  if (process.getuid?.() !== 0) return () => {}
  let existing = resolve(path)
  while (!existsSync(existing)) existing = dirname(existing)
  const { uid, gid } = statSync(existing)
  if (uid === 0) return () => {}
  const below = (folder: string): string[] =>
    readdirSync(folder, { withFileTypes: true }).flatMap(entry => [
      join(folder, entry.name),
      ...(entry.isDirectory() ? below(join(folder, entry.name)) : []),
    ])
  // A log folder or `lost+found` may be there already, and `raft` may be a link to another volume.
  const listed = (): string[] => [path, join(path, 'raft')].filter(existsSync).flatMap(folder => below(resolve(folder)))
  const before = new Set(listed())
  return () => {
    const created = listed().filter(one => !before.has(one))
    for (let folder = resolve(path); folder !== existing; folder = dirname(folder)) created.push(folder)
    for (const one of created) lchownSync(one, uid, gid)
  }
}
