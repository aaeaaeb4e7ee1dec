import type { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import { storeId, type StoreId } from '../../../common/ids.js'
import { labelOf, type Labels } from '../../../meta/labels.js'
import { nodeLabel } from '../../../meta/nodes.js'
import type { StoreMeta } from '../../../wire/messages.js'
import { readLabels, writeLabels } from '../records.js'
import { ruleLimits } from '../rules/rule.js'

const labelsMax = 64
const labelPattern = /^\$?[\w./-]+$/
const isText = (text: string): boolean => labelPattern.test(text) && text.length <= ruleLimits.textLengthMax
const shown = (text: string): string => JSON.stringify(text.length > 80 ? `${text.substring(0, 80)}…` : text)

/** Labels that a store sets itself, to publish its gRPC address and API version. */
export const isOwnLabel = (name: string): boolean => name.startsWith('karst-')

/** False for PD's and karst's reserved labels, which do not describe a location and are exempt from strict matching. */
const isLocation = (name: string): boolean =>
  !name.startsWith('$') && !isOwnLabel(name) && name !== 'engine' && name !== 'exclusive'

/** Why the change is invalid, or undefined. @param changes  an empty value removes the label */
export function validateLabels(changes: Labels, before: Labels): string | undefined {
  const entries = Object.entries(changes)
  if (entries.length === 0) return 'there is no label to set'
  const count = Math.max(entries.length, Object.keys(changedLabels(before, changes)).length)
  if (count > labelsMax) return `${count} labels are too many: at most ${labelsMax}`
  if (entries.some(([name]) => isOwnLabel(name)))
    return 'labels that begin with karst- are set by the store: choose another name'
  const wrong = entries.find(([name, value]) => !isText(name) || (value !== '' && !isText(value)))
  return wrong === undefined
    ? undefined
    : `${shown(wrong[0])}=${shown(wrong[1])} is not a valid label: names and values use ` +
        `letters, digits and _ . / -, up to ${ruleLimits.textLengthMax} characters`
}

/** With `strictly-match-label`, a store must have every location label and no other. */
export function validateStrictLabels(labels: Labels, locationLabels: readonly string[]): string | undefined {
  const missing = locationLabels.filter(name => labelOf(labels, name) === '')
  // `karst node` always sets the `host` label, so it is allowed even if it is not a location label.
  const isOfNode = (name: string): boolean => name === 'host' && labelOf(labels, nodeLabel) !== ''
  const unknown = Object.keys(labels).filter(
    name => isLocation(name) && !isOfNode(name) && !locationLabels.includes(name),
  )
  if (missing.length + unknown.length === 0) return undefined
  const what = [
    ...(missing.length === 0 ? [] : [`it lacks ${missing.join(', ')}`]),
    ...(unknown.length === 0 ? [] : [`it has ${unknown.join(', ')}`]),
  ]
  return `strictly-match-label requires a store to have exactly the labels ${locationLabels.join(', ') || '(none)'}: ${what.join(' and ')}`
}

export function changedLabels(labels: Labels, changes: Labels): Labels {
  return Object.fromEntries(Object.entries({ ...labels, ...changes }).filter(([, value]) => value !== ''))
}

const sameLabels = (left: Labels, right: Labels): boolean => {
  const names = Object.keys(left)
  return names.length === Object.keys(right).length && names.every(name => labelOf(left, name) === labelOf(right, name))
}

/**
 * Combines the labels in a store's configuration with those that an administrator sets at run time. For each label the later
 * change wins: a run-time label survives restarts until the store's configuration of that label changes.
 */
export class StoreLabels {
  /** The labels that each store last registered with. Kept only if a run-time change differs from them. */
  readonly #own = new Map<StoreId, Labels>()

  /** @returns the store with the changes applied */
  changed(store: StoreMeta, changes: Labels): StoreMeta {
    const own = this.#own.get(store.storeId) ?? store.labels
    const labels = changedLabels(store.labels, changes)
    if (sameLabels(own, labels)) this.#own.delete(store.storeId)
    else this.#own.set(store.storeId, own)
    return { ...store, labels }
  }

  /** Merges the labels of a registering store with the run-time ones. @param known  its effective labels until now */
  registered(store: StoreMeta, known: Labels | undefined): StoreMeta {
    const own = this.#own.get(store.storeId)
    if (own === undefined || known === undefined) return store
    const names = [...Object.keys(own), ...Object.keys(store.labels)]
    const changes = names
      .filter(name => labelOf(own, name) !== labelOf(store.labels, name))
      .map(name => [name, labelOf(store.labels, name)])
    this.#own.set(store.storeId, store.labels)
    return this.changed({ ...store, labels: known }, Object.fromEntries(changes) as Labels)
  }

  forget(id: StoreId): void {
    this.#own.delete(id)
  }

  write(writer: ByteWriter): void {
    const sorted = [...this.#own].sort(([left], [right]) => left - right)
    writer.uint(sorted.length)
    for (const [id, labels] of sorted) writeLabels(writer.uint(id), labels)
  }

  read(reader: ByteReader): void {
    for (let left = reader.uint(); left > 0; left--) {
      const id = storeId(reader.uint())
      this.#own.set(id, readLabels(reader))
    }
  }
}
