import type { Family, Signature } from '../../expr/signature.js'
import type { Kind } from '../../types/field-type.js'

/** How the names of signatures spell each kind. */
const kindNames: Readonly<Record<Kind, string>> = {
  int: 'Int',
  real: 'Real',
  decimal: 'Decimal',
  string: 'String',
  time: 'Time',
  duration: 'Duration',
  json: 'Json',
  vector: 'VectorFloat32',
}
export const allKinds = Object.keys(kindNames) as readonly Kind[]

/** A signature for each kind. In `pattern`, `*` stands for the name of the kind. */
export const perKind = (pattern: string, define: (kind: Kind) => Signature, kinds = allKinds): Family =>
  Object.fromEntries(kinds.map(kind => [pattern.replace('*', kindNames[kind]), define(kind)]))
