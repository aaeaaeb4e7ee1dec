/** The field kinds of table layouts, which describe FlatBuffers tables to the verifier. generated/layouts.ts has the layouts. */
export const FieldKind = {
  Bool: 1,
  U32: 2,
  U64: 3,
  U64Big: 4,
  F64: 5,
  Name: 6,
  Struct: 7,
  Bytes: 8,
  String: 9,
  Table: 10,
  Tables: 11,
  Structs: 12,
  Strings: 13,
  U64s: 14,
} as const
export type FieldKind = (typeof FieldKind)[keyof typeof FieldKind]

/** Enum values by number; a hole is a number that must not occur. An open enum has a name for each byte. */
export type NameList<T extends string = string> = readonly (T | undefined)[]

/** @param others  fallback names for unknown numbers, each valid from `from` upward; in descending order of `from` */
export function namesOf<T extends string>(
  numbers: Readonly<Record<T, number>>,
  others: readonly { readonly from: number; readonly name: T }[],
): NameList<T> {
  const names = Array.from({ length: 256 }, (_, number) => others.find(other => number >= other.from)?.name)
  for (const name of Object.keys(numbers) as T[]) names[numbers[name]] = name
  return names
}

export interface StructLayout {
  readonly bytes: number
  readonly fields: readonly {
    readonly path: string
    readonly offset: number
    readonly kind: FieldKind
    readonly names: NameList | undefined
  }[]
}

export interface FieldLayout {
  /** The field's name in the TypeScript types, used in the path of a BadBody error. */
  readonly path: string
  /** Place of its offset in the vtable: 4 + 2 * id. */
  readonly slot: number
  /** Inline size inside the table. */
  readonly bytes: number
  readonly kind: FieldKind
  readonly required: boolean
  readonly names: NameList | undefined
  readonly struct: StructLayout | undefined
  readonly table: (() => Layout) | undefined
}

export interface Layout {
  readonly name: string
  /** Field 0 is a ServerError. If it is present, the other fields are ignored. */
  readonly isResponse: boolean
  /** The table's size, including the 4-byte vtable offset. It is constant, because the writer gives each field a fixed position. */
  readonly tableBytes: number
  /** The complete vtable, as 16-bit words. */
  readonly vtable: readonly number[]
  readonly fields: readonly FieldLayout[]
}
