/** MySQL's column type codes. */
export const MysqlType = {
  unspecified: 0,
  tiny: 1,
  short: 2,
  long: 3,
  float: 4,
  double: 5,
  null: 6,
  timestamp: 7,
  longLong: 8,
  int24: 9,
  date: 10,
  duration: 11,
  datetime: 12,
  year: 13,
  newDate: 14,
  varchar: 15,
  bit: 16,
  vector: 0xe1,
  json: 0xf5,
  decimal: 0xf6,
  enum: 0xf7,
  set: 0xf8,
  tinyBlob: 0xf9,
  mediumBlob: 0xfa,
  longBlob: 0xfb,
  blob: 0xfc,
  varString: 0xfd,
  string: 0xfe,
  geometry: 0xff,
} as const

export const FieldFlag = {
  notNull: 1,
  primaryKey: 2,
  unsigned: 1 << 5,
  zerofill: 1 << 6,
  binary: 1 << 7,
  parseToJson: 1 << 18,
  isBoolean: 1 << 19,
  enumSetAsInt: 1 << 21,
} as const

/** The SQL type of a column or an expression. */
export interface FieldType {
  /** One of `MysqlType`. */
  readonly type: number
  /** Bits of `FieldFlag`. */
  readonly flags: number
  /** Length, or the precision of a decimal; -1 if unspecified. */
  readonly length: number
  /** Digits after the point; -1 if unspecified. */
  readonly decimals: number
  /** MySQL's collation id, negated when TiDB's new collation framework is on. A non-negative id compares bytes. */
  readonly collation: number
  readonly charset: string
  /** Member names of an ENUM or SET, as byte strings. */
  readonly members: readonly string[]
}

/** How values of a type are represented and evaluated. See `Values`. */
export type Kind = 'int' | 'real' | 'decimal' | 'string' | 'time' | 'duration' | 'json' | 'vector'

export const binaryCollation = -63

export const fieldType = (type: number, rest: Partial<FieldType> = {}): FieldType => ({
  type,
  flags: 0,
  length: -1,
  decimals: -1,
  collation: binaryCollation,
  charset: 'binary',
  members: [],
  ...rest,
})

export const isUnsigned = (type: FieldType): boolean => (type.flags & FieldFlag.unsigned) !== 0

/** ENUM, SET and BIT are stored as integers. An expression may read them as integers or as strings. */
export const isHybrid = ({ type }: FieldType): boolean =>
  type === MysqlType.enum || type === MysqlType.set || type === MysqlType.bit

/** The representation of a column of this type in a batch. */
export function kindOf({ type }: FieldType): Kind {
  switch (type) {
    case MysqlType.tiny:
    case MysqlType.short:
    case MysqlType.long:
    case MysqlType.longLong:
    case MysqlType.int24:
    case MysqlType.year:
    case MysqlType.bit:
    case MysqlType.enum:
    case MysqlType.set:
      return 'int'
    case MysqlType.float:
    case MysqlType.double:
      return 'real'
    case MysqlType.decimal:
      return 'decimal'
    case MysqlType.timestamp:
    case MysqlType.date:
    case MysqlType.datetime:
    case MysqlType.newDate:
      return 'time'
    case MysqlType.duration:
      return 'duration'
    case MysqlType.json:
      return 'json'
    case MysqlType.vector:
      return 'vector'
    default:
      return 'string'
  }
}
