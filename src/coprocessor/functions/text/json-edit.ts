// Building a JSON document from others.
import { jsonArray, jsonObject, JsonType, type Json } from '../../types/json.js'
import type { Bytes } from '../../types/values.js'
import { fromStart, select, type Leg } from './json-path.js'

export const asElements = (json: Json): Json[] => (json.isArray ? json.children() : [json])

/** @param target  a value that was read from `document` */
export function substitute(document: Json, target: Json, value: Json): Json {
  if (document.at === target.at) return value
  const children = document.children()
  const index = children.findIndex(child => child.at <= target.at && target.at < child.at + child.size)
  const changed = substitute(children[index]!, target, value)
  return document.isArray
    ? jsonArray(children.with(index, changed))
    : jsonObject(document.members().set(document.key(index), changed))
}

/** Adds a value at a path that selects nothing. Without a parent of the right type, the document stays as it is. */
export function insert(document: Json, legs: readonly Leg[], value: Json, checkpoint: () => void): Json {
  const [parent] = select(document, legs.slice(0, -1), checkpoint)
  const leg = legs.at(-1)!
  if (parent === undefined) return document
  if (leg.step !== 'member') return substitute(document, parent, jsonArray([...asElements(parent), value]))
  return parent.isObject ? substitute(document, parent, jsonObject(parent.members().set(leg.key, value))) : document
}

export function remove(document: Json, legs: readonly Leg[], checkpoint: () => void): Json {
  const [parent] = select(document, legs.slice(0, -1), checkpoint)
  const leg = legs.at(-1)!
  if (leg.step === 'index' && parent?.isArray === true) {
    return substitute(
      document,
      parent,
      jsonArray(parent.children().filter((_, index) => index !== fromStart(leg.first, parent))),
    )
  }
  if (leg.step !== 'member' || parent?.isObject !== true) return document
  const members = parent.members()
  return members.delete(leg.key) ? substitute(document, parent, jsonObject(members)) : document
}

/** JSON_MERGE_PRESERVE: adjacent objects merge by key, and everything else is concatenated into an array. */
export function mergePreserve(documents: readonly Json[], checkpoint: () => void): Json {
  const merged: Json[] = []
  for (const document of documents) {
    checkpoint()
    if (!document.isObject || merged.at(-1)?.isObject !== true) {
      merged.push(document)
      continue
    }
    const members = merged.pop()!.members()
    for (const [key, value] of document.members()) {
      const old = members.get(key)
      members.set(key, old === undefined ? value : mergePreserve([old, value], checkpoint))
    }
    merged.push(jsonObject(members))
  }
  return merged.length === 1 ? merged[0]! : jsonArray(merged.flatMap(asElements))
}

/** JSON_MERGE_PATCH, as in RFC 7396. */
export function mergePatch(target: Json | undefined, patch: Json): Json {
  if (!patch.isObject) return patch
  const members = target?.isObject === true ? target.members() : new Map<Bytes, Json>()
  for (const [key, value] of patch.members()) {
    if (value.type === JsonType.literal && value.literal === null) members.delete(key)
    else members.set(key, mergePatch(members.get(key), value))
  }
  return jsonObject(members)
}
