import type { Command } from 'commander'
import { toTxnKey } from '../../client/txn/keys.js'
import { userKey } from '../../client/txn/errors.js'
import { decodeInspection, describeInspection } from '../../mvcc/inspect.js'
import type { KeyInspection } from '../../mvcc/inspect.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import { bytesArgument, integerOption } from '../arguments.js'
import { callLeader } from './call-leader.js'
import { onCluster } from './ctl-cluster.js'
import { bytesJson, printJson, printLine } from '../output.js'

export interface KeyOptions {
  readonly keyspace: number
  readonly hex?: true
  readonly limit: number
}

export const withKeyOptions = (command: Command, limit: number): Command => command
  .option('--keyspace <id>', 'keyspace of the keys', integerOption(0, 0xff_ffff), 0)
  .option('--limit <count>', 'maximum number of versions or locks', integerOption(1, 1_024), limit)
  .option('--hex', 'read and print keys as hex')

export function addMvcc(ctl: Command): void {
  withKeyOptions(ctl.command('mvcc <key>').description('show the lock, commit records and values of a transactional key, newest first'), 20)
    .action(async (text: string, given: KeyOptions, command: Command) => {
      await onCluster(command, async (connection, options) => {
        const key = toTxnKey(given.keyspace, bytesArgument(text, given.hex === true))
        const { writes, values, ...found } = await callLeader(connection, () => connection.pd.getRegion(engineKeyOf(key)), 'KvInspect',
          context => ({ context, key, versionsMax: given.limit }))
        const inspection = forPeople(decodeInspection(key, { ...found, writes: writes.unpack(), values: values.unpack() }))
        if (options.json) return printJson(jsonOf(inspection, given.hex === true))
        printLine(describeInspection(inspection) || `no records for ${text}`)
      })
    })
}

/** Without the prefix that keys have on the wire. */
function forPeople({ key, lock, ...rest }: KeyInspection): KeyInspection {
  const shown = lock && { ...lock, primary: userKey(lock.primary), secondaries: lock.secondaries.map(userKey) }
  return { ...rest, key: userKey(key), lock: shown }
}

const jsonOf = (inspection: KeyInspection, isHex: boolean): unknown => ({
  key: bytesJson(inspection.key, isHex), records: describeInspection(inspection).split('\n').filter(line => line !== ''),
  more: inspection.more,
})
