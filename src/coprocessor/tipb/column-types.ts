import type { ScanColumn } from '../plan/scan.js'
import type { FieldType } from '../types/field-type.js'
import type { MessageReader } from './message-reader.js'

type Draft = { -readonly [Name in keyof FieldType]: FieldType[Name] } & { members: string[] }

const newDraft = (): Draft => ({ type: 0, flags: 0, length: 0, decimals: 0, collation: 0, charset: '', members: [] })

/** `tipb.FieldType` */
export function decodeFieldType(message: MessageReader): FieldType {
  const type = newDraft()
  while (message.next()) {
    switch (message.field) {
      case 1: type.type = message.int32(); break
      case 2: type.flags = message.int32(); break
      case 3: type.length = message.int32(); break
      case 4: type.decimals = message.int32(); break
      case 5: type.collation = message.int32(); break
      case 6: type.charset = message.bytes(); break
      case 7: type.members.push(message.bytes()); break
    }
  }
  return type
}

/** `tipb.ColumnInfo`, which has no character set. */
export function decodeColumnInfo(message: MessageReader): ScanColumn {
  const type = newDraft()
  const column = { id: 0, type, isHandle: false, defaultValue: '' }
  while (message.next()) {
    switch (message.field) {
      case 1: column.id = message.int64(); break
      case 2: type.type = message.int32(); break
      case 3: type.collation = message.int32(); break
      case 4: type.length = message.int32(); break
      case 5: type.decimals = message.int32(); break
      case 6: type.flags = message.int32(); break
      case 7: type.members.push(message.bytes()); break
      case 8: column.defaultValue = message.bytes(); break
      case 21: column.isHandle = message.bool(); break
    }
  }
  return column
}
