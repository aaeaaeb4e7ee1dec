import { ignore } from '../../common/assert.js'

interface Hold {
  readonly onClose: (() => void) | undefined
}

/**
 * The work that `client.close()` waits for: background tasks (commits of secondary keys, lock resolution, rollbacks) and operations
 * that are taking locks. If a task fails, the next client that meets the lock resolves it.
 */
export class Background {
  readonly #tasksMax: number
  readonly #holds = new Set<Hold>()
  #tasks = 0
  #onIdle: (() => void)[] = []

  constructor(tasksMax = 1_024) {
    this.#tasksMax = tasksMax
  }

  get isIdle(): boolean {
    return this.#tasks === 0 && this.#holds.size === 0
  }
  /** The task limit is reached, so a caller that adds a task now should wait for that task. */
  get isFull(): boolean {
    return this.#tasks >= this.#tasksMax
  }

  /** @returns when the task has ended; never rejects */
  run(task: () => Promise<unknown>): Promise<void> {
    const end = (): void => {
      this.#tasks--
      this.#notify()
    }
    const running = task()
    this.#tasks++
    return running.then(end, (error: unknown) => {
      ignore(error, 'the next client that meets the lock resolves it')
      end()
    })
  }

  /**
   * Runs a foreground operation that may leave locks. It must start its own cleanup before it settles.
   * @param onClose  interrupts the operation when the client is closed
   */
  async hold<T>(operation: () => Promise<T>, onClose?: () => void): Promise<T> {
    const hold = { onClose }
    this.#holds.add(hold)
    try {
      return await operation()
    } finally {
      this.#holds.delete(hold)
      this.#notify()
    }
  }

  interrupt(): void {
    for (const { onClose } of [...this.#holds]) onClose?.()
  }

  /** Resolves when nothing is running, including tasks that other tasks have started meanwhile. */
  drained(): Promise<void> {
    return this.isIdle
      ? Promise.resolve()
      : new Promise(resolve => {
          this.#onIdle.push(resolve)
        })
  }

  #notify(): void {
    if (this.#onIdle.length > 0 && this.isIdle) for (const resolve of this.#onIdle.splice(0)) resolve()
  }
}
