import { optional, repeating, strict, variadic, type Family, type Signature } from '../../expr/signature.js'
import type { Context } from '../../types/context.js'
import { SqlError } from '../../types/errors.js'
import { compareJson } from '../../types/json-compare.js'
import { isValidJson, parseJson, unquoteJson } from '../../types/json-text.js'
import { checkDepth, jsonArray, jsonNull, jsonObject, jsonTypeName, type Json } from '../../types/json.js'
import type { Bytes } from '../../types/values.js'
import { asElements, insert, mergePatch, mergePreserve, remove, substitute } from './json-edit.js'
import { parsePath, select, type JsonPath, type Leg } from './json-path.js'
import { accounted } from './result-size.js'

/** The arguments of one row. */
class Arguments {
  values: readonly unknown[] = []
  /** The latest path at each position, so that a constant one is parsed once. */
  readonly #paths: { readonly text: Bytes; readonly path: JsonPath }[] = []

  constructor(readonly context: Context) {}

  get checkpoint(): () => void {
    return this.context.host.checkpoint
  }
  json(at: number): Json | null {
    return this.values[at] as Json | null
  }

  path(at: number): JsonPath | null {
    const text = this.values[at] as Bytes | null
    if (text === null) return null
    if (this.#paths[at]?.text !== text) this.#paths[at] = { text, path: parsePath(text) }
    return this.#paths[at].path
  }

  /** The paths that follow the document. @returns null if the document or a path is NULL */
  paths(stride: number): JsonPath[] | null {
    const paths: JsonPath[] = []
    for (let at = 1; at < this.values.length && this.values[0] !== null; at += stride) {
      const path = this.path(at)
      if (path === null) return null
      paths.push(path)
    }
    return this.values[0] === null ? null : paths
  }

  /** The document, or its part at the optional path. */
  part(pathAt: number): Json | null {
    const document = this.json(0)
    if (document === null || pathAt >= this.values.length) return document
    const path = this.path(pathAt)
    return path === null ? null : (select(document, singleLegs(path), this.checkpoint)[0] ?? null)
  }
}

function singleLegs({ legs, isMultiple }: JsonPath): readonly Leg[] {
  if (!isMultiple) return legs
  throw new SqlError(3149, 'In this situation, path expressions may not contain the * and ** tokens or an array range.')
}

const overRow = (
  kindsFor: Signature['kindsFor'],
  result: 'json' | 'int',
  compute: (row: Arguments) => Json | number | null,
): Signature =>
  variadic(kindsFor, result, ({ context }) => {
    const row = new Arguments(context)
    return values => {
      row.values = values
      const value = compute(row)
      if (typeof value === 'object' && value !== null) context.host.allocate(value.size)
      return value
    }
  })

function extract(row: Arguments): Json | null {
  const paths = row.paths(1) ?? []
  const found = paths.flatMap(path => {
    const values = select(row.json(0)!, path.legs, row.checkpoint)
    if (values.length > 1) row.context.host.allocate(values.length * jsonHandleBytes)
    return values
  })
  if (found.length === 0) return null
  return found.length === 1 && paths.length === 1 && !paths[0]!.isMultiple ? found[0]! : jsonArray(found)
}
/** The size of a `Json` object. */
const jsonHandleBytes = 48

/** A function of a document and of pairs of a path and a value. @param edit  receives what the path selects, if anything */
const editing = (edit: (document: Json, old: Json | undefined, value: Json, add: () => Json) => Json): Signature =>
  overRow(repeating(['json'], ['string', 'json']), 'json', row => {
    const paths = row.paths(2)
    return paths === null
      ? null
      : paths.map(singleLegs).reduce((document, legs, pair) => {
          if (pair > 0) row.checkpoint()
          const value = row.json(2 * pair + 2) ?? jsonNull
          const edited = edit(document, select(document, legs, row.checkpoint)[0], value, () =>
            insert(document, legs, value, row.checkpoint),
          )
          return checkDepth(edited)
        }, row.json(0)!)
  })

function contains(json: Json, candidate: Json, checkpoint: () => void): boolean {
  if (!json.isContainer) return compareJson(json, candidate) === 0
  checkpoint()
  if (json.isArray) {
    return candidate.isArray
      ? candidate.children().every(element => contains(json, element, checkpoint))
      : json.children().some(element => contains(element, candidate, checkpoint))
  }
  return (
    candidate.isObject &&
    candidate.children().every((value, index) => {
      const member = json.member(candidate.key(index))
      return member !== undefined && contains(member, value, checkpoint)
    })
  )
}

function unquote(context: Context, text: Bytes): Bytes {
  if (text.length < 2 || text[0] !== '"' || !text.endsWith('"')) return text
  // If the text is invalid, `parseJson` throws the error.
  return accounted(context, isValidJson(text, context.host.checkpoint) ? unquoteJson(text) : parseJson(text).bytes)
}

const merge = (warns: boolean): Signature =>
  overRow(repeating(['json'], ['json']), 'json', ({ values, context, checkpoint }) => {
    if (values.includes(null)) return null
    if (warns) context.warn(1681, 'JSON_MERGE is deprecated and will be removed in a future release.')
    return mergePreserve(values as Json[], checkpoint)
  })

export const json: Family = {
  JsonTypeSig: strict(['json'], 'string', () => jsonTypeName),
  JsonUnquoteSig: strict(
    ['string'],
    'string',
    ({ context }) =>
      text =>
        unquote(context, text),
  ),
  JsonValidJsonSig: strict(['json'], 'int', () => () => 1),
  JsonValidStringSig: strict(
    ['string'],
    'int',
    ({ context }) =>
      text =>
        isValidJson(text, context.host.checkpoint) ? 1 : 0,
  ),
  JsonValidOthersSig: variadic(
    count => (count === 1 ? ['any'] : undefined),
    'int',
    () =>
      ([value]) =>
        value === null ? null : 0,
  ),
  JsonMemberOfSig: strict(
    ['json', 'json'],
    'int',
    () => (value, array) => (asElements(array).some(element => compareJson(element, value) === 0) ? 1 : 0),
  ),
  JsonExtractSig: overRow(repeating(['json'], ['string']), 'json', extract),
  JsonLengthSig: overRow(optional(['json', 'string'], 1), 'int', row => {
    const part = row.part(1)
    return part === null ? null : part.isContainer ? part.count : 1
  }),
  JsonContainsSig: overRow(optional(['json', 'json', 'string'], 2), 'int', row => {
    const part = row.json(1) === null ? null : row.part(2)
    return part === null ? null : Number(contains(part, row.json(1)!, row.checkpoint))
  }),

  JsonArraySig: overRow(repeating([], ['json'], 0), 'json', row =>
    checkDepth(jsonArray(row.values.map((_, at) => row.json(at) ?? jsonNull))),
  ),
  JsonObjectSig: overRow(repeating([], ['string', 'json'], 0), 'json', row => {
    const members = new Map<Bytes, Json>()
    for (let at = 0; at < row.values.length; at += 2) {
      if (row.values[at] === null) throw new SqlError(3158, 'JSON documents may not contain NULL member names.')
      members.set(row.values[at] as Bytes, row.json(at + 1) ?? jsonNull)
    }
    return checkDepth(jsonObject(members))
  }),

  JsonSetSig: editing((document, old, value, add) => (old === undefined ? add() : substitute(document, old, value))),
  JsonInsertSig: editing((document, old, _, add) => (old === undefined ? add() : document)),
  JsonReplaceSig: editing((document, old, value) => (old === undefined ? document : substitute(document, old, value))),
  JsonArrayAppendSig: {
    ...editing((document, old, value) =>
      old === undefined ? document : substitute(document, old, jsonArray([...asElements(old), value])),
    ),
    note: 'appends an array as one element, as MySQL does',
  },
  JsonRemoveSig: overRow(
    repeating(['json'], ['string']),
    'json',
    row =>
      row.paths(1)?.reduce((document, path) => {
        if (path.legs.length === 0) throw new SqlError(3153, "The path expression '$' is not allowed in this context.")
        row.checkpoint()
        return remove(document, singleLegs(path), row.checkpoint)
      }, row.json(0)!) ?? null,
  ),
  JsonMergeSig: merge(true),
  JsonMergePreserveSig: merge(false),
  // A patch that is not an object replaces everything before it, even a NULL.
  JsonMergePatchSig: overRow(repeating(['json'], ['json']), 'json', row =>
    (row.values as (Json | null)[]).reduce((target, patch) => {
      row.checkpoint()
      return patch === null || !patch.isObject ? patch : target === null ? null : mergePatch(target, patch)
    }),
  ),
}
