/** The model of sim/pd-model, asked as people ask PD. */
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import type { PdConfig } from '../../src/pd/config.js'
import type { PdVoter } from '../../src/pd/core/member-hosts.js'
import { scheduleHandlers } from '../../src/pd/schedule-requests/schedule-handlers.js'
import type { ModelMove } from '../../src/sim/pd-model/model-groups.js'
import type { ModelStore } from '../../src/sim/pd-model/model-store.js'
import { PdModel } from '../../src/sim/pd-model/model.js'
import type { Requests, Responses, RpcName, RpcResult } from '../../src/wire/messages.js'
import type { Explanation, SchedulingRequest, StoreStatus } from '../../src/wire/schedule-messages.js'
import { ask } from './kit.js'

export const minute = 60_000
export const mib = 1 << 20

type Stores = readonly [ModelStore, ModelStore, ModelStore, ModelStore, ...ModelStore[]]

export class Model extends PdModel {
  /** Those of the start; the type spares tests their checks. */
  readonly first: Stores
  voters: readonly PdVoter[] = []

  /** @param stores  how many, or the zone of each */
  constructor(stores: number | readonly string[], config: Partial<PdConfig> = {}) {
    super(Number(process.env.PD_SEED ?? 1), { maxStoreDownMs: minute, ...config })
    const labels =
      typeof stores === 'number' ? Array.from({ length: stores }, () => ({})) : stores.map(zone => ({ zone }))
    this.first = labels.map(one => this.addStore(one)) as unknown as Stores
  }

  get leaders(): readonly number[] {
    return this.stores.map(store => store.led.size)
  }
  get replicas(): readonly number[] {
    return this.stores.map(store => store.regions)
  }

  ask<N extends RpcName>(name: N, request: Requests[N]): RpcResult<N> {
    const asked = ask(
      scheduleHandlers(
        handle =>
          (...given) => {
            handle(this.pd.leadership, ...given)
          },
        () => this.voters,
      ),
      name,
      request,
    )
    this.run(0)
    return asked.result!
  }

  must<N extends RpcName>(name: N, request: Requests[N]): Responses[N] {
    const result = this.ask(name, request)
    if (!result.ok) throw new Error(`${name}: ${JSON.stringify(result.error)}`)
    return result.value
  }

  steer(action: string, scheduler: string, more: Partial<SchedulingRequest> = {}): void {
    this.must('ChangeScheduling', command(action, scheduler, more))
  }
  explain(subject: string, name: string | number): Explanation {
    return this.must('Explain', { subject, name: String(name) })
  }
  status({ storeId }: ModelStore): StoreStatus {
    return this.must('GetScheduling', {}).stores.find(one => one.storeId === storeId)!
  }

  /** In the place of the default rule. */
  setRules(...rules: readonly (readonly [role: string, count: number, ...zones: string[]])[]): void {
    const json = rules.map(([role, count, ...values], at) => ({
      id: `r${at}`,
      role,
      count,
      label_constraints: values.length === 0 ? [] : [{ key: 'zone', op: 'in', values }],
    }))
    this.pd.leadership.placement.change({ rules: JSON.stringify({ group_id: 'pd', rules: json }) }, result => {
      if (!result.ok) throw new Error(JSON.stringify(result.error))
    })
    this.run(0)
  }

  /** @returns what PD moves in so long from now on */
  movesIn(ms: number): readonly ModelMove[] {
    const before = this.groups.moves.length
    this.run(ms)
    return this.groups.moves.slice(before)
  }

  movesOf(of: ModelMove['of']): readonly ModelMove[] {
    return this.groups.moves.filter(move => move.of === of)
  }
}

export const command = (
  action: string,
  scheduler: string,
  more: Partial<SchedulingRequest> = {},
): SchedulingRequest => ({ action, scheduler, start: emptyBytes, end: emptyBytes, storeId: 0, limit: 0, ...more })

export const rangeOf = (values: readonly number[]): number => Math.max(...values) - Math.min(...values)
export const regionsIn = (moves: readonly ModelMove[]): number => new Set(moves.map(move => move.regionId)).size
