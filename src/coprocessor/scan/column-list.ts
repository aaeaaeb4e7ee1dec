/** Tells the native decoder where each column of a scan is stored (native/LAYOUT.md). */
import type { KeyLayout } from '../../common/keys/key-codec.js'
import { PseudoColumn, type IndexScan, type Scan, type ScanColumn, type TableScan } from '../plan/scan.js'
import { PlanError } from '../types/errors.js'
import { FieldFlag, fieldType, isHybrid, isUnsigned, kindOf, MysqlType, type FieldType } from '../types/field-type.js'

/** TiDB's highest `table-column-count-limit`, and the pseudo columns. */
export const scanColumnsMax = 4_096 + 3

export const modes = { table: 0, index: 1, pairs: 2 } as const
export const Source = {
  value: 0,
  intHandle: 1,
  commonHandle: 2,
  indexKey: 3,
  tableId: 4,
  wholeKey: 5,
  wholeValue: 6,
} as const
export const nativeKinds = {
  int: 0,
  duration: 0,
  unsigned: 1,
  real: 2,
  string: 3,
  decimal: 4,
  time: 5,
  json: 6,
  vector: 7,
} as const
const Flag = { notNull: 1, countsSpaces: 2 } as const
export const headerBytes = 8
export const entryBytes = 20

/** Collations whose index key is the string without its trailing spaces: utf8mb4_bin, latin1_bin, ascii_bin and utf8_bin. */
const trimmingCollations = new Set([46, 47, 65, 83])

/** `position` counts the datums of the index key or of the common handle. */
type Place = readonly [source: number, position: number]

const pairColumn: ScanColumn = { id: 0, type: fieldType(MysqlType.longBlob), isHandle: false, defaultValue: '' }
export const columnsOf = (scan: Scan): readonly ScanColumn[] =>
  scan.kind === 'pairs' ? [pairColumn, pairColumn] : scan.columns
export const isDescending = (scan: Scan): boolean => scan.kind !== 'pairs' && scan.descending
export const readsUnsigned = (type: FieldType): boolean =>
  kindOf(type) === 'int' && (isUnsigned(type) || isHybrid(type))

const isTableId = ({ id }: ScanColumn): boolean =>
  id === PseudoColumn.partitionId || id === PseudoColumn.physicalTableId
const isIntHandle = ({ id, isHandle }: ScanColumn): boolean => isHandle || id === PseudoColumn.handle

function tablePlaces({ columns, primaryColumnIds, primaryPrefixColumnIds }: TableScan): Place[] {
  return columns.map(column => {
    if (isTableId(column)) return [Source.tableId, 0]
    if (isIntHandle(column)) return [Source.intHandle, 0]
    const position = primaryPrefixColumnIds.includes(column.id) ? -1 : primaryColumnIds.indexOf(column.id)
    return position < 0 ? [Source.value, 0] : [Source.commonHandle, position]
  })
}

function indexPlaces({ columns, primaryColumnIds }: IndexScan): Place[] {
  let keyed = columns.length
  while (keyed > 0 && isTableId(columns[keyed - 1]!)) keyed--
  const hasIntHandle = primaryColumnIds.length === 0 && keyed > 0 && isIntHandle(columns[keyed - 1]!)
  const indexed = keyed - (hasIntHandle ? 1 : primaryColumnIds.length)
  if (indexed < 0)
    throw new PlanError(
      `the index scan has ${keyed} columns, fewer than the ${primaryColumnIds.length} of the primary key`,
    )
  return columns.map((_, at) => {
    if (at >= keyed) return [Source.tableId, 0]
    if (at < indexed) return [Source.indexKey, at]
    return hasIntHandle ? [Source.intHandle, 0] : [Source.commonHandle, at - indexed]
  })
}

function placesOf(scan: Scan): Place[] {
  if (scan.kind === 'pairs')
    return [
      [Source.wholeKey, 0],
      [Source.wholeValue, 0],
    ]
  const count = Math.max(
    scan.columns.length,
    scan.primaryColumnIds.length,
    scan.kind === 'table' ? scan.primaryPrefixColumnIds.length : 0,
  )
  if (count > scanColumnsMax) throw new PlanError(`the scan has ${count} columns; the limit is ${scanColumnsMax}`)
  return scan.kind === 'table' ? tablePlaces(scan) : indexPlaces(scan)
}

/** The last list of each scan. A cached plan has the same scan object in every execution. */
const lists = new WeakMap<Scan, Uint8Array>()

/** @returns bytes that must not be modified @throws PlanError */
export function columnListOf(scan: Scan, layout: KeyLayout): Uint8Array {
  let list = lists.get(scan)
  if (list?.[1] !== layout.prefix.length || list[2] !== +layout.isEncoded)
    lists.set(scan, (list = encodeColumnList(scan, layout)))
  return list
}

/** @throws PlanError */
export function encodeColumnList(scan: Scan, { prefix, isEncoded }: KeyLayout): Uint8Array {
  const places = placesOf(scan)
  const columns = columnsOf(scan)
  const listBytes = columns.reduce((bytes, { defaultValue }) => bytes + entryBytes + defaultValue.length, headerBytes)
  const list = Buffer.alloc(listBytes)
  const hasIntHandles = scan.kind === 'table' && (scan.hasIntHandles ?? scan.columns.some(isIntHandle))
  list.set([modes[scan.kind], prefix.length, +isEncoded, +hasIntHandles])
  let at = list.writeUInt32LE(columns.length, 4)
  for (const [index, { id, type, defaultValue }] of columns.entries()) {
    const [source, position] = places[index]!
    if ((source === Source.intHandle || source === Source.tableId) && kindOf(type) !== 'int') {
      throw new PlanError(`column ${id} is a handle or a table id, so it needs an integer type, not type ${type.type}`)
    }
    list.writeBigInt64LE(BigInt.asIntN(64, BigInt(id)), at)
    list[at + 8] = nativeKinds[readsUnsigned(type) ? 'unsigned' : kindOf(type)]
    list[at + 9] = source
    list[at + 10] =
      ((type.flags & FieldFlag.notNull) === 0 ? 0 : Flag.notNull) |
      (trimmingCollations.has(Math.abs(type.collation)) ? Flag.countsSpaces : 0)
    list.writeUInt32LE(position, at + 12)
    at = list.writeUInt32LE(defaultValue.length, at + 16)
    if (defaultValue !== '') at += list.write(defaultValue, at, 'latin1')
  }
  return list
}
