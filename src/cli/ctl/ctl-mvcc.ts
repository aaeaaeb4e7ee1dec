import type { Command } from 'commander'
import { fromHex } from '../../common/encoding/bytes.js'
import type { KeyCodec } from '../../common/keys/key-codec.js'
import { decodeInspection, describeInspection, type KeyInspection } from '../../mvcc/inspect.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import { integerOption } from '../arguments.js'
import { bytesJson, keyArgument, showKey } from '../bytes-text.js'
import { scopeText, storedTxnKey, txnCodecOf, txnModes, withKeyOptions, type KeyOptions } from '../key-modes.js'
import { printJson, printLine, printNote } from '../output.js'
import { callLeader } from './call-leader.js'
import { onCluster } from './ctl-cluster.js'

export interface RecordOptions extends KeyOptions {
  readonly limit: number
}

export const recordModes = [...txnModes, 'unprefixed'] as const

export const withRecordOptions = (command: Command, limit: number): Command =>
  withKeyOptions(command, recordModes, 'read and print keys as hex').option(
    '--limit <count>',
    'maximum number of versions or locks',
    integerOption(1, 1_024),
    limit,
  )

export function addMvcc(ctl: Command): void {
  const about = 'show the lock, commit records and values of a transactional key, newest first'
  withRecordOptions(ctl.command('mvcc <key>').description(about), 20).action(
    async (text: string, given: RecordOptions, command: Command) => {
      const codec = txnCodecOf(given)
      const asked = keyArgument(text, given.hex === true)
      await onCluster(command, async (connection, options) => {
        const key = storedTxnKey(codec, asked)
        const { writes, values, ...found } = await callLeader(
          connection,
          () => connection.pd.getRegion(engineKeyOf(key)),
          'KvInspect',
          context => ({ context, key, versionsMax: given.limit }),
        )
        const inspection = forPeople(
          codec,
          decodeInspection(key, { ...found, writes: writes.unpack(), values: values.unpack() }),
        )
        if (options.json) return printJson(jsonOf(inspection, given.hex === true))
        const records = respelled(describeInspection(inspection))
        printLine(records || `no records for ${showKey(asked)}`)
        if (records === '') printNote(`looked ${scopeText(given, recordModes)}`)
      })
    },
  )
}

/**
 * Rewrites the `0x6b00` keys of the record text in the CLI's spelling; `records` in the JSON output keeps them unchanged. Keys
 * that contain a field separator stay in hex.
 */
const respelled = (records: string): string =>
  records.replace(/(?<=^|[=(,])0x([0-9a-f]*)/gm, (_all, digits: string) => {
    const shown = showKey(fromHex(digits)!)
    return /[\s,()]/.test(shown) ? `x'${digits}'` : shown
  })

/** Strips the mode and keyspace prefix from the keys. */
function forPeople(codec: KeyCodec, { key, lock, ...rest }: KeyInspection): KeyInspection {
  const logical = (stored: Uint8Array): Uint8Array => codec.toLogical(stored)
  const shown = lock && { ...lock, primary: logical(lock.primary), secondaries: lock.secondaries.map(logical) }
  return { ...rest, key: logical(key), lock: shown }
}

const jsonOf = (inspection: KeyInspection, isHex: boolean): unknown => ({
  key: bytesJson(inspection.key, isHex),
  records: describeInspection(inspection)
    .split('\n')
    .filter(line => line !== ''),
  more: inspection.more,
})
