import type { Field, FieldKind } from './fields.js'
import type { ConfigValues } from './load.js'

/** The kinds of value that cannot hold a secret. Any text can: a location may have credentials in it. */
const harmlessKinds: readonly FieldKind[] = ['duration', 'size', 'integer', 'ratio', 'boolean', 'choice']

/** Describes a changed setting for the event history, which every client may read. */
export const describeChange = ({ key, kind }: Pick<Field, 'key' | 'kind'>, from: string, to: string): string =>
  harmlessKinds.includes(kind) ? `${key} = ${to} (was ${from})` : `a new value of ${key}`

/** Describes each setting that differs. */
export function describeChanges(before: ConfigValues, after: ConfigValues): string[] {
  const old = before.all()
  const current = after.all()
  return after.schema.fields.flatMap(({ key, kind }) => {
    const from = JSON.stringify(old[key])
    const to = JSON.stringify(current[key])
    return from === to ? [] : describeChange({ key, kind }, from, to)
  })
}
