/**
 * Shows what a schema will do with a stored value later.
 *
 * A transform that stamps a value with the time passes an immediate read-back, unless the clock happens to tick, and then changes the value
 * at each read. Standard Schema does not describe a schema, so the only way to find out is to run it with another time. `Date` is replaced
 * for one synchronous call, so no other code sees that. The client itself never uses the time that it reads here.
 */

/** 400 days, an hour, a minute, a second and a millisecond, so that each field of a date changes. */
const aheadMs = 400 * 86_400_000 + 3_661_001

/** Runs `read` with `Date` ahead of the time. @returns its outcome, or undefined if it has not read that clock */
export function withLaterClock(read: () => unknown): PromiseSettledResult<unknown> | undefined {
  const real = Date
  let reads = 0
  const now = (): number => {
    reads++
    return real.now() + aheadMs
  }
  const later = new Proxy(real, {
    construct: (target, given: unknown[], newTarget) =>
      Reflect.construct(target, given.length === 0 ? [now()] : given, newTarget) as object,
    apply: target => new target(now()).toString(),
    get: (target, name) => (name === 'now' ? now : (Reflect.get(target, name) as unknown)),
  })
  if (!Reflect.set(globalThis, 'Date', later)) return undefined
  try {
    const value = read()
    return reads === 0 ? undefined : { status: 'fulfilled', value }
  } catch (reason) {
    return reads === 0 ? undefined : { status: 'rejected', reason }
  } finally {
    Reflect.set(globalThis, 'Date', real)
  }
}
