import { open, type FileHandle } from 'node:fs/promises'

const held = new Set<FileHandle>()

/**
 * `open`, for a file that stays open while its user waits for a peer. Node ends the process if it collects an open handle, so a wait that
 * outlives its node only keeps the descriptor open. Prefer a wait that an abort signal ends, as a download has.
 */
export async function openFile(...args: Parameters<typeof open>): Promise<FileHandle> {
  const file = (await open(...args)) as FileHandle & NodeJS.EventEmitter
  held.add(file)
  file.once('close', () => held.delete(file))
  return file
}
