import type { RequestError, ServerError } from '../../common/errors.js'
import { err, ok, type Result } from '../../common/result.js'
import type { Operator } from '../../wire/messages.js'
import { newPeersOf, manualPlan, type OperatorPlan } from '../core/operators/operator-steps.js'
import type { RegionTree } from '../core/regions/region-tree.js'
import type { RegionMerger } from './region-merger.js'
import type { ReplicaScheduler } from './replica-scheduler.js'
import type { Routes } from '../regions/routes.js'
import type { IdService } from '../id-service.js'

const invalid = (reason: string): RequestError => ({ kind: 'InvalidArgument', reason })

export interface ManualOperatorPorts {
  readonly tree: RegionTree
  readonly routes: Pick<Routes, 'tree'>
  readonly scheduler: Pick<ReplicaScheduler, 'refusal' | 'addManual'>
  readonly merger: Pick<RegionMerger, 'refusal' | 'newPeersOf' | 'planFor'>
  readonly ids: Pick<IdService, 'allocate'>
  /** Why an engine key cannot be a region boundary. */
  readonly validateKey: (key: Uint8Array) => string | undefined
}

/** Validates the operators that an administrator requests, gives their new peers ids, and starts them. */
export class ManualOperators {
  readonly #ports: ManualOperatorPorts

  constructor(ports: ManualOperatorPorts) {
    this.#ports = ports
  }

  /**
   * Adds a manual operator. An epoch of 0:0 means the current epoch. A peer with id 0 is new and gets an id. An operator that
   * would cost the region its quorum requires `isForced`.
   */
  add(operator: Operator, done: (result: Result<undefined, ServerError>) => void): void {
    const record = this.#ports.tree.byId(operator.regionId)
    if (record === undefined) {
      done(
        err(
          this.#ports.routes.tree.byId(operator.regionId) === undefined
            ? { kind: 'RegionNotFound', regionId: operator.regionId }
            : {
                kind: 'ServerIsBusy',
                reason: `no store has confirmed region ${operator.regionId} to this PD leader yet`,
                backoffMs: 100,
              },
        ),
      )
      return
    }
    const epoch = { confVer: record.confVer, version: record.version }
    const isCurrent =
      (operator.epoch.confVer === epoch.confVer && operator.epoch.version === epoch.version) ||
      (operator.epoch.confVer === 0 && operator.epoch.version === 0)
    const isForced = 'isForced' in operator && operator.isForced === true
    const refusal = !isCurrent
      ? undefined
      : operator.kind === 'mergeRegion'
        ? this.#ports.merger.refusal(record, operator)
        : this.#ports.scheduler.refusal(operator, record, isForced)
    const mistake =
      operator.kind === 'splitRegion'
        ? operator.keys.map(this.#ports.validateKey).find(text => text !== undefined)
        : undefined
    if (!isCurrent) done(err({ kind: 'EpochNotMatch', currentRegions: [record.region()] }))
    else if (mistake !== undefined) done(err(invalid(`a split key is not a valid region boundary: ${mistake}`)))
    else if (refusal !== undefined) done(err(refusal))
    else {
      const isMerge = operator.kind === 'mergeRegion'
      const added = isMerge ? this.#ports.merger.newPeersOf(record, operator) : newPeersOf(operator)
      const add = (firstId: number): void => {
        const ids = Array.from({ length: added }, (_, at) => firstId + at)
        this.#start(isMerge ? this.#ports.merger.planFor(operator, ids) : manualPlan(operator, epoch, firstId), done)
      }
      if (added === 0) add(0)
      else
        this.#ports.ids.allocate(added, id => {
          if (id.ok) add(id.value)
          else done(id)
        })
    }
  }

  #start(plan: OperatorPlan | undefined, done: (result: Result<undefined, ServerError>) => void): void {
    const refusal = plan === undefined ? ({ kind: 'StaleCommand' } as const) : this.#ports.scheduler.addManual(plan)
    done(refusal === undefined ? ok(undefined) : err(refusal))
  }
}
