/** An invariant was violated in this run. Oracles throw it, and the run catches it. */
export class OracleFailure extends Error {
  override readonly name = 'OracleFailure'
  /**
   * @param rule     the invariant, as a sentence
   * @param oracle   the file that checks it
   * @param regions  the regions whose events the report should show
   */
  constructor(
    readonly rule: string,
    readonly oracle: string,
    readonly facts: string,
    readonly regions: readonly number[] = [],
  ) {
    super(`${rule}: ${facts}`)
  }
}

/** Kills a node at once. A fail-point throws it, and the event that ran the node's code catches it. */
export class NodeKilled extends Error {
  override readonly name = 'NodeKilled'
}

/** Simulated code did not return, and was interrupted from outside. */
export class StoppedInMidst extends Error {
  override readonly name = 'StoppedInMidst'
}
