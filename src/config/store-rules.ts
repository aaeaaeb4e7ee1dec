/** Constraints between a store's configuration keys. */
import { isNodeId } from '../meta/nodes.js'
import { isAnyHost } from '../runtime/network/advertise.js'
import { reachableRule } from './advertised-addresses.js'
import { encryptionRules } from './encryption-fields.js'
import type { Rule } from './fields.js'

const splitRule = (max: string, split: string): Rule => ({
  keys: [max, split],
  check: values =>
    values.number(max) === 0 || values.number(max) >= 1.25 * values.number(split)
      ? undefined
      : `${max} (${values.number(max)}) must be 0, or at least 1.25 times ${split} (${values.number(split)})`,
})

export const storeRules: readonly Rule[] = [
  ...encryptionRules,
  splitRule('coprocessor.region-max-size', 'coprocessor.region-split-size'),
  splitRule('coprocessor.region-max-keys', 'coprocessor.region-split-keys'),
  reachableRule('server.advertise-status-addr'),
  reachableRule('server.advertise-standard-grpc-addr'),
  {
    keys: ['server.addr', 'server.advertise-addr'],
    check: values =>
      !isAnyHost(values.text('server.addr')) || values.text('server.advertise-addr') !== ''
        ? undefined
        : `server.addr ${values.text('server.addr')} is a wildcard address; set server.advertise-addr to an address that others can reach`,
  },
  {
    keys: ['server.advertise-addr'],
    check: values =>
      isAnyHost(values.text('server.advertise-addr')) || values.text('server.advertise-addr').endsWith(':0')
        ? 'server.advertise-addr must be an address that others can reach'
        : undefined,
  },
  {
    keys: ['server.addr'],
    check: values => (values.text('server.addr') === '' ? 'server.addr must not be empty' : undefined),
  },
  {
    keys: ['server.node-id'],
    check: values =>
      values.text('server.node-id') === '' || isNodeId(values.text('server.node-id'))
        ? undefined
        : 'server.node-id must be 1 to 64 letters, digits or _ . -',
  },
  {
    keys: ['storage.data-dir'],
    check: values => (values.text('storage.data-dir') === '' ? 'storage.data-dir must not be empty' : undefined),
  },
  {
    keys: ['pd.endpoints'],
    check: values => (values.list('pd.endpoints').length === 0 ? 'pd.endpoints must name a PD member' : undefined),
  },
  {
    keys: ['raftstore.raft-election-timeout-ticks', 'raftstore.raft-heartbeat-ticks'],
    check: values =>
      values.number('raftstore.raft-election-timeout-ticks') > values.number('raftstore.raft-heartbeat-ticks')
        ? undefined
        : 'raftstore.raft-election-timeout-ticks must exceed raftstore.raft-heartbeat-ticks',
  },
  {
    keys: ['raftstore.vote-guard-ticks', 'raftstore.raft-election-timeout-ticks'],
    check: values =>
      values.number('raftstore.vote-guard-ticks') < values.number('raftstore.raft-election-timeout-ticks')
        ? undefined
        : 'raftstore.vote-guard-ticks must be less than raftstore.raft-election-timeout-ticks',
  },
  {
    keys: ['raftstore.vote-guard-ticks', 'raftstore.raft-heartbeat-ticks'],
    check: values =>
      values.number('raftstore.vote-guard-ticks') > values.number('raftstore.raft-heartbeat-ticks')
        ? undefined
        : 'raftstore.vote-guard-ticks must exceed raftstore.raft-heartbeat-ticks',
  },
  {
    keys: ['raftstore.raft-store-max-leader-lease', 'raftstore.vote-guard-ticks', 'raftstore.raft-base-tick-interval'],
    check: values => {
      const guardMs =
        (values.number('raftstore.vote-guard-ticks') - 1) * values.number('raftstore.raft-base-tick-interval')
      return values.number('raftstore.raft-store-max-leader-lease') * 1.1 <= guardMs
        ? undefined
        : `raftstore.raft-store-max-leader-lease must be 10 % shorter than (vote-guard-ticks - 1) ticks, which is ${guardMs}ms`
    },
  },
]
