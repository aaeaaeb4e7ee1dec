import type { Context } from './context.js'
import { stringToReal } from './convert.js'
import type { Kind } from './field-type.js'
import { isJsonTrue } from './json-compare.js'
import type { Values } from './values.js'

/** Whether a value that is not NULL satisfies a condition. A string is read as a number, which may warn or fail. */
export function truthOf(context: Context, kind: Kind): (value: unknown) => boolean {
  const tests: { readonly [Of in Kind]: (value: Values[Of]) => boolean } = {
    int: value => value !== 0,
    real: value => value !== 0,
    decimal: value => !value.isZero,
    string: value => stringToReal(context, value, false) !== 0,
    time: value => !value.isZero,
    duration: value => value.nanos !== 0,
    json: isJsonTrue,
    vector: value => value.length > 0,
  }
  return tests[kind] as (value: unknown) => boolean
}
