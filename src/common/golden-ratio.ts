/** The fractional parts of its multiples spread evenly over [0, 1), without a period that a workload could share. */
export const goldenRatio = (Math.sqrt(5) - 1) / 2
