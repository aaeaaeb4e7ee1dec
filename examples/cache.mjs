// A cache of a range of keys in memory. It always equals the range at one timestamp, so it never shows half of a transaction.
import { KarstError } from 'karst'

/** A new watch recovers from these errors, by reading the range again. */
const recoverable = ['TooOld', 'MissedIngest', 'LimitExceeded', 'Timeout', 'PdUnavailable']

export class Cache {
  /** The values by the first part of their key. Read several of them without an `await` in between. */
  values = new Map()
  /** The cache includes all commits up to this timestamp. */
  ts = 0n
  #watch
  #failure

  /** Resolves when the cache is filled. @param keys  typed keys of one part, with a codec */
  static open(client, keys) {
    const cache = new Cache()
    return new Promise((resolve, reject) => {
      cache.#follow(client, keys, () => { resolve(cache) }).catch(error => { reject(cache.#failure = error) })
    })
  }

  get(id) {
    if (this.#failure !== undefined) throw this.#failure
    return this.values.get(id)
  }

  close() {
    this.#watch.close()
  }

  async #follow(client, keys, onReady) {
    for (;;) {
      // The old values stay in use until the new state is complete.
      const values = new Map()
      this.#watch = client.watch({ ...keys.range(), withState: true })
      try {
        for await (const { type, changes, commitTs } of this.#watch.transactions()) {
          for (const { key, value } of changes) {
            if (value === undefined) values.delete(keys.parse(key)[0])
            else values.set(keys.parse(key)[0], value)
          }
          if (type === 'state') continue
          this.values = values
          this.ts = commitTs
          if (type === 'ready') onReady()
        }
        return
      } catch (error) {
        if (!(error instanceof KarstError) || !recoverable.includes(error.code)) throw error
      }
    }
  }
}
