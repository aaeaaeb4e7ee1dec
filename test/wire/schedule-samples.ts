/** Requests and responses about scheduling, for samples.ts. */
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { regionId, storeId } from '../../src/common/ids.js'
import type { ScheduleRequests, ScheduleResponses, StoreLoad } from '../../src/wire/schedule-messages.js'

const flow = { reads: 7_000, writes: 300, writtenBytes: 2 ** 33 }
const rejection = { regionId: regionId(7), storeId: storeId(2), reason: 'store 2 is busy' }
const store = {
  storeId: storeId(4),
  state: 'preparing',
  liveness: 'up',
  leaders: 3,
  regions: 9,
  regionBytes: 2 ** 40,
  requests: 12,
  slowScore: 1,
  limit: 15,
  leaderBar: '',
  progress: { percent: 12.5, secondsLeft: -1 },
  silentMs: 1_500,
  isInMaintenance: true,
}

export const load: StoreLoad = {
  ...flow,
  busiest: [{ regionId: regionId(7), ...flow }],
  syncMs: 0.25,
  applyMs: 3,
  isStopping: true,
  busyPercent: 85,
  queueMs: 1.5,
}

export const scheduleRequests: { readonly [N in keyof ScheduleRequests]: readonly ScheduleRequests[N][] } = {
  GetScheduling: [{}],
  ChangeScheduling: [
    { action: 'add', scheduler: 'scatter-range-a', start: utf8('a'), end: emptyBytes, storeId: storeId(3), limit: 30 },
  ],
  GetOperators: [{ regionIds: [] }, { regionIds: [regionId(7)] }],
  Explain: [{ subject: 'store', name: '3' }],
  ScatterRegions: [{ regionIds: [regionId(7), regionId(9)], group: 'orders', holder: 'CN=app' }],
  GetHotRegions: [{}],
}

export const scheduleResponses: { readonly [N in keyof ScheduleResponses]: readonly ScheduleResponses[N][] } = {
  GetScheduling: [
    {
      isPaused: true,
      unknown: '',
      schedulers: [{ name: 'balance-leader', isPaused: false, operators: 2, verdict: 'even' }],
      stores: [store, { ...store, progress: undefined, isInMaintenance: false }],
      hostParents: ['zone', 'rack'],
    },
  ],
  ChangeScheduling: [{}],
  GetOperators: [
    {
      operators: [
        {
          regionId: regionId(7),
          name: 'transferLeader',
          by: 'manual',
          reason: 'by hand',
          steps: ['one'],
          stepsDone: 1,
          status: 'done',
          detail: '',
          startedMsAgo: 90,
          tookMs: 12,
        },
      ],
    },
  ],
  Explain: [
    {
      facts: ['a', 'b'],
      obstacles: ['c'],
      obstacleKinds: ['other'],
      stoppedMembers: ['pd-1'],
      decisions: [{ scheduler: 'balance-leader', msAgo: 5, text: 'd', rejected: [rejection] }],
    },
  ],
  ScatterRegions: [{ refused: [rejection] }],
  GetHotRegions: [{ regions: [{ regionId: regionId(7), storeId: storeId(2), ...flow }] }],
}
