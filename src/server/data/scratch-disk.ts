import { randomUUID } from 'node:crypto'
import { open, statfs, unlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ScratchDisk } from '../../gateway/import/uploads.js'

/** Temporary files in a data folder. They are unlinked at once, so a crash leaves no data behind. */
export const scratchDisk = (folder = tmpdir()): ScratchDisk => ({
  async freeBytes() {
    const { bavail, bsize } = await statfs(folder)
    return bavail * bsize
  },
  async open() {
    const path = join(folder, `upload-${randomUUID()}.tmp`)
    const file = await open(path, 'wx+', 0o600)
    await unlink(path)
    return {
      append: bytes => file.writeFile(bytes),
      async read(position, length) {
        const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, position)
        if (bytesRead < length) throw new Error(`read ${bytesRead} of ${length} bytes of a temporary file in ${folder}`)
        return buffer
      },
      close: () => file.close(),
    }
  },
})
