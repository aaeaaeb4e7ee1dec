import { PseudoColumn, type ScanColumn } from '../plan/scan.js'
import { PlanError } from '../types/errors.js'
import { MysqlType, type FieldType } from '../types/field-type.js'
import type { MessageReader } from './message-reader.js'
import { skipField } from './unread-fields.js'

type Draft = { -readonly [Name in keyof FieldType]: FieldType[Name] } & { members: string[] }

const newDraft = (): Draft => ({ type: 0, flags: 0, length: 0, decimals: 0, collation: 0, charset: '', members: [] })

function typeNumberOf(message: MessageReader): number {
  const type = message.int32()
  if ((type >= 0 && type <= MysqlType.bit) || type === MysqlType.vector || (type >= MysqlType.json && type <= 0xff))
    return type
  throw new PlanError(`the column type ${type} is not supported`)
}

const refusedColumns: Readonly<Record<number, string>> = { [-4]: '_tidb_row_checksum', [-5]: '_tidb_commit_ts' }

/** No row stores a column with a negative id, so reading an unknown one would give NULL. */
function columnIdOf(message: MessageReader): number {
  const id = message.int64()
  if (id >= PseudoColumn.physicalTableId) return id
  throw new PlanError(`the special column ${refusedColumns[id] ?? id} is not supported`)
}

/** Decodes a `tipb.FieldType`. */
export function decodeFieldType(message: MessageReader): FieldType {
  const type = newDraft()
  while (message.next()) {
    switch (message.field) {
      case 1:
        type.type = typeNumberOf(message)
        break
      case 2:
        type.flags = message.int32()
        break
      case 3:
        type.length = message.int32()
        break
      case 4:
        type.decimals = message.int32()
        break
      case 5:
        type.collation = message.int32()
        break
      case 6:
        type.charset = message.bytes()
        break
      case 7:
        type.members.push(message.bytes())
        break
      default:
        skipField(message, 'FieldType')
    }
  }
  return type
}

/** Decodes a `tipb.ColumnInfo`, which has no character set. */
export function decodeColumnInfo(message: MessageReader): ScanColumn {
  const type = newDraft()
  const column = { id: 0, type, isHandle: false, defaultValue: '' }
  while (message.next()) {
    switch (message.field) {
      case 1:
        column.id = columnIdOf(message)
        break
      case 2:
        type.type = typeNumberOf(message)
        break
      case 3:
        type.collation = message.int32()
        break
      case 4:
        type.length = message.int32()
        break
      case 5:
        type.decimals = message.int32()
        break
      case 6:
        type.flags = message.int32()
        break
      case 7:
        type.members.push(message.bytes())
        break
      case 8:
        column.defaultValue = message.bytes()
        break
      case 21:
        column.isHandle = message.bool()
        break
      default:
        skipField(message, 'ColumnInfo')
    }
  }
  return column
}
