/** The location of a store or a client, such as `{ zone: 'dc1' }`. */
export type Labels = Readonly<Record<string, string>>

/** The store label with `storage.api-version`, unless it is 2. */
export const apiLabel = 'karst-api'
/** The view of the standard ports, if the cluster was created with another one than the default. Every joining store copies it. */
export const standardApiLabel = 'karst-api-standard'

/** The value of a label, or '' if it is not set. */
export const labelOf = (labels: Labels, name: string): string => (Object.hasOwn(labels, name) ? labels[name]! : '')

/** The value of a location label, for comparing places. As in TiKV, `Z1` and `z1` are one place. */
export const placeOf = (labels: Labels, name: string): string => labelOf(labels, name).toLowerCase()

/** How many location labels two places share, starting with the most general. A label that both lack is skipped. */
export function sharedLevels(left: Labels, right: Labels, locationLabels: readonly string[]): number {
  let shared = 0
  for (const name of locationLabels) {
    const value = placeOf(left, name)
    if (value !== placeOf(right, name)) break
    if (value !== '') shared++
  }
  return shared
}
