import { open } from 'node:fs/promises'
import type { FileHandle } from 'node:fs/promises'

const held = new Set<FileHandle>()

/**
 * `open`, for a file that stays open while its user waits for a timer or a peer. Such a wait never ends once its node has stopped, and Node
 * ends the process if it then collects the open handle. Its descriptor stays open instead.
 */
export async function openFile(...args: Parameters<typeof open>): Promise<FileHandle> {
  const file = (await open(...args)) as FileHandle & NodeJS.EventEmitter
  held.add(file)
  file.once('close', () => held.delete(file))
  return file
}
