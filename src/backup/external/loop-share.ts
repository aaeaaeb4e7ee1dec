/**
 * Limits the bytes that all downloads of the process handle in one iteration of the event loop.
 *
 * A restore runs many at once, and each hashes and copies its chunks on the loop. Whatever takes many iterations, as a flush of the log
 * backup does, would otherwise wait for a chunk of every download in each of them. An idle loop iterates at once, so that limits no rate.
 */
export const iterationBytesMax = 512 << 10

const waiting: { readonly bytes: number; readonly go: () => void }[] = []

function release(): void {
  for (let left = iterationBytesMax; left > 0 && waiting.length > 0;) {
    const { bytes, go } = waiting.shift()!
    left -= bytes
    go()
  }
  if (waiting.length > 0) setImmediate(release)
}

/** Resolves when it is the caller's turn to handle a chunk. */
export const loopShare = (bytes: number): Promise<void> =>
  new Promise(go => {
    if (waiting.push({ bytes, go }) === 1) setImmediate(release)
  })
