// @ts-check

/** A set-up step failed for a reason that the user can fix. The message says how, and is printed without a stack. */
export class SetupError extends Error {
  /** @override */
  name = 'SetupError'
  code = 'setupFailed'
}
