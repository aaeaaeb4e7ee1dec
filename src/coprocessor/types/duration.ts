/** MySQL's TIME. Its range, 838 hours either way, fits a safe integer of nanoseconds. */
export class Duration {
  /** @param fsp  digits of the fraction, 0 to 6 */
  constructor(readonly nanos: number, readonly fsp: number) {}
}
