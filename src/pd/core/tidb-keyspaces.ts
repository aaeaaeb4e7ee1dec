/**
 * Reports two faults of TiDB 8.5 with keyspaces, which TiDB itself shows no error for. PD cannot refuse them: the requests are those of a
 * correct TiDB without a keyspace, and only the keys that TiDB's servers register in the etcd store give them away.
 */
import { textKey } from '../../common/encoding/bytes.js'
import { listText } from '../../common/error-text.js'
import type { KnownProblem } from '../../meta/problems.js'
import type { KeyHistory } from './etcd/key-history.js'
import type { PlacementRule } from './rules/rule.js'
import { under } from './tidb-sessions.js'

const serverKey = /^(?:\/keyspaces\/tidb\/(\d+))?\/tidb\/server\/info\/(.+)$/
const noKeyspace = 'none'

/** The keyspace of each running TiDB server, by its DDL id. Empty unless one has ever had a keyspace. */
function serversOf(history: KeyHistory): Map<string, string> {
  const inKeyspaces = history.range(under('/keyspaces/tidb/'))
  const keys = inKeyspaces.length === 0 ? [] : [...inKeyspaces, ...history.range(under('/tidb/server/info/'))]
  return new Map(
    keys.flatMap(({ key }) => {
      const [, keyspace = noKeyspace, id] = serverKey.exec(textKey(key)) ?? []
      return id === undefined ? [] : [[id, keyspace] as const]
    }),
  )
}

export function tidbKeyspaceProblems(history: KeyHistory, rules: Iterable<PlacementRule>): KnownProblem[] {
  const servers = serversOf(history)
  if (servers.size === 0) return []
  const problems: KnownProblem[] = []
  // A candidate's value is its DDL id, and during an upgrade also `_` and a state.
  const candidates = history.range(under('/tidb/ddl/fg/owner/')).map(({ value }) => textKey(value).split('_')[0]!)
  const sharing = [...new Set(candidates.flatMap(id => servers.get(id) ?? []))]
  if (sharing.length > 1) {
    const text =
      `the TiDB servers of different keyspaces (${listText(sharing.sort())}) elect one DDL owner, so all but one of their clusters ` +
      'cannot start or run DDL. Stop those, or use a TiDB that elects an owner in each keyspace'
    problems.push({ kind: 'tidb-ddl-owner-shared', subject: 0, text })
  }
  if ([...servers.values()].includes(noKeyspace)) return problems
  const groups = new Set(
    [...rules].flatMap(({ group, start }) => (group.startsWith('TiDB_DDL_') && start.startsWith('t') ? group : [])),
  )
  if (groups.size > 0) {
    const text =
      `every running TiDB has a keyspace, but the placement rules of ${listText([...groups])} lack a keyspace's prefix, so they ` +
      "place none of its rows. Remove the tables' placement policies, and use `karst ctl placement`"
    problems.push({ kind: 'tidb-rules-unprefixed', subject: 0, text })
  }
  return problems
}
