/** A broken invariant, which is a bug in karst and never the caller's fault. Stopping is safer than returning a wrong result. */
export class AssertionError extends Error {
  override readonly name = 'AssertionError'
}

/** Checks an invariant, in production too. Pass a function as the message if building the text is costly. */
export function assert(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) throw new AssertionError(typeof message === 'string' ? message : message())
}

/** The default branch of an exhaustive switch. */
export function unreachable(value: never, what = 'value'): never {
  throw new AssertionError(`unreachable ${what}: ${JSON.stringify(value)}`)
}

/** Marks a result as deliberately ignored, with the reason, where an empty catch would hide that. */
export function ignore(_result: unknown, _why: string): void {}
