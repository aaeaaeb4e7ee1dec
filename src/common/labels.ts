/** The location of a store or a client, such as `{ zone: 'dc1' }`. */
export type Labels = Readonly<Record<string, string>>

/** The value of a label, or '' if it is not set. */
export const labelOf = (labels: Labels, name: string): string => (Object.hasOwn(labels, name) ? labels[name]! : '')

/** How many location labels two places share, starting with the most general. A label that both lack is skipped. */
export function sharedLevels(left: Labels, right: Labels, locationLabels: readonly string[]): number {
  let shared = 0
  for (const name of locationLabels) {
    const value = labelOf(left, name)
    if (value !== labelOf(right, name)) break
    if (value !== '') shared++
  }
  return shared
}
