/** Checks the shape of stored JSON with valibot. It is apart from json.ts, which the client loads. */
import * as v from 'valibot'
import { err, ok, type Result } from '../result.js'
import { isObject, parseJson } from './json.js'

type DeepReadonly<T> = T extends string | number ? T : { readonly [Key in keyof T]: DeepReadonly<T[Key]> }

/** The type of the JSON that a schema accepts. */
export type JsonOf<Schema extends v.GenericSchema> = DeepReadonly<v.InferInput<Schema>>

export const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0))
export const texts = v.array(v.string())

/** A member of a union of strings. It accepts any string, because a later release may add members. */
export const word = <Word extends string>() =>
  v.custom<Word>(value => typeof value === 'string', 'Invalid type: Expected string')

/** valibot's own `record` accepts an array, and skips names such as `constructor`. */
export const recordOf = <Schema extends v.GenericSchema>(schema: Schema) =>
  v.custom<Record<string, v.InferInput<Schema>>>(
    value => isObject(value) && Object.values(value).every(one => v.is(schema, one)),
    `Invalid type: Expected an object of ${schema.expects} values`,
  )

/**
 * Parses JSON, and only checks it. So the value keeps the order of its fields, and those that the schema lacks.
 * @returns the value, or the reason why the text is invalid
 */
export function parseJsonAs<Schema extends v.GenericSchema>(
  schema: Schema,
  text: string,
): Result<JsonOf<Schema>, string> {
  const parsed = parseJson(text)
  if (!parsed.ok) return parsed
  const [issue] = v.safeParse(schema, parsed.value, { abortEarly: true }).issues ?? []
  if (issue === undefined) return ok(parsed.value as JsonOf<Schema>)
  const field = v.getDotPath(issue)
  if (field === null) return err(issue.message)
  return err(issue.input === undefined ? `it lacks ${field}` : `${field}: ${issue.message}`)
}
