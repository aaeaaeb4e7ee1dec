import { backgroundLoads } from './background-loads.js'
import { clusterLoads } from './cluster-loads.js'
import type { Loads } from './load.js'
import { requestLoads } from './request-loads.js'
import { retentionLoads } from './retention-loads.js'
import { streamLoads } from './stream-loads.js'
import { transactionLoads } from './transaction-loads.js'
import { windowLoads } from './window-loads.js'

/** All loads, by their sender. */
export const table: Record<string, Loads> = {
  'single requests': requestLoads,
  "client-go's streams": streamLoads,
  "client-go's transactions": transactionLoads,
  "karst's client": windowLoads,
  "karst's client, on a cluster": clusterLoads,
  'background jobs': backgroundLoads,
  'the Raft log': retentionLoads,
}
