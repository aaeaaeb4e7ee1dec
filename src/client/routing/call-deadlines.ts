import type { Env, Timer } from '../../common/env.js'

/** A call that waits in the client: for a route, a connection, a place in a window or a retry. */
export interface WaitingCall {
  /** It must not change between `add` and `delete`. */
  readonly deadlineMs: number
  onDeadline(): void
  onClientClosed(): void
}

interface Group {
  readonly calls: Set<WaitingCall>
  timer: Timer | undefined
  timerAtMs: number
}

/**
 * Ends waiting calls at their deadlines, or when the client is closed. Those whose deadlines fall into the same millisecond share a
 * timer. Most calls of a large burst wait, and a timer for each would cost about as much as sending it.
 */
// Hot path: measure changes with compat programs real-gets.
export class CallDeadlines {
  readonly #env: Env
  readonly #groups = new Map<number, Group>()

  /** @param onClose  the callbacks that run when the client is closed, which stops its timers */
  constructor(env: Env, onClose: Set<() => void>) {
    this.#env = env
    onClose.add(() => {
      for (const call of [...this.#groups.values()].flatMap(({ calls }) => [...calls])) call.onClientClosed()
    })
  }

  add(call: WaitingCall): void {
    const key = Math.floor(call.deadlineMs)
    let group = this.#groups.get(key)
    if (group === undefined)
      this.#groups.set(key, (group = { calls: new Set(), timer: undefined, timerAtMs: Infinity }))
    group.calls.add(call)
    if (call.deadlineMs < group.timerAtMs) this.#arm(group, call.deadlineMs)
  }

  /** It does nothing if the call's deadline has been reported. */
  delete(call: WaitingCall): void {
    const key = Math.floor(call.deadlineMs)
    const group = this.#groups.get(key)
    if (group?.calls.delete(call) !== true || group.calls.size > 0) return
    group.timer?.cancel()
    this.#groups.delete(key)
  }

  #arm(group: Group, atMs: number): void {
    group.timer?.cancel()
    group.timerAtMs = atMs
    group.timer = this.#env.setTimer(Math.max(0, atMs - this.#env.clock.monotonicMs()), () => {
      this.#expire(group)
    })
  }

  #expire(group: Group): void {
    const dueMs = Math.max(group.timerAtMs, this.#env.clock.monotonicMs())
    // Ending one call may end or add others.
    for (const call of [...group.calls]) {
      if (call.deadlineMs > dueMs || !group.calls.has(call)) continue
      this.delete(call)
      call.onDeadline()
    }
    let nextMs = Infinity
    for (const call of group.calls) nextMs = Math.min(nextMs, call.deadlineMs)
    if (nextMs < Infinity) this.#arm(group, nextMs)
  }
}
