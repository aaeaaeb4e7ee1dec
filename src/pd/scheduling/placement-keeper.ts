import { assert } from '../../common/assert.js'
import { txnBoundaryOf } from '../../common/keys/boundary.js'
import type { Env } from '../../common/env.js'
import { listText, noStoreText } from '../../common/error-text.js'
import type { RequestError, ServerError } from '../../common/errors.js'
import type { StoreId } from '../../common/ids.js'
import { err, ok, type Result } from '../../common/result.js'
import type { Requests } from '../../wire/messages.js'
import type { PdConfig } from '../config.js'
import type { ClusterState, CommandResult } from '../core/cluster-state.js'
import type { PdCommand } from '../core/commands.js'
import { keyBytes, keyText } from '../core/key-text.js'
import { Layout } from '../core/rules/layout.js'
import { bundlesJson, parsePlacement, placementDigest } from '../core/rules/placement-json.js'
import type { PlacementChange, PlacementState } from '../core/rules/placement-state.js'
import { defaultRule, ruleName } from '../core/rules/rule.js'
import { unmatchedRefusal, unmatchedText } from '../core/rules/unmatched.js'
import { settingsAt } from '../core/schedule/temporary-settings.js'
import { changedLabels, validateLabels, validateStrictLabels } from '../core/stores/store-labels.js'
import type { StoreView } from '../core/stores/store-view.js'
import { raisedValues } from '../member-settings.js'

export interface PlacementPorts {
  readonly env: Env
  readonly config: PdConfig
  /** Why regions may not meet at this engine key now. */
  readonly validateKey: (key: Uint8Array) => string | undefined
  readonly state: () => ClusterState
  readonly notLeader: () => ServerError
  readonly propose: (command: PdCommand, done: (result: CommandResult | undefined) => void) => void
}

type Done = (result: Result<Record<string, never>, ServerError>) => void

const invalid = (reason: string): RequestError => ({ kind: 'InvalidArgument', reason })
/** The limit on a request. JSON is larger than the stored form of the rules. */
const textLengthMax = 8 << 20

/** Parses, validates and proposes changes to placement rules and store labels. Runs on PD's leader. */
export class PlacementKeeper {
  readonly #ports: PlacementPorts
  /** The configuration with the current run-time settings and rules. */
  readonly config: PdConfig
  #settings: object | undefined
  /** The wall-clock time at which the next temporary setting expires. */
  #settingsUntilMs = Infinity
  /** Proposals that have not been applied yet. */
  #pending = 0
  /** The last state in which `repairKeys` found nothing to repair. */
  #sound: PlacementState | undefined
  #known: { readonly state: PlacementState; readonly layout: Layout } | undefined
  readonly #digests = new WeakMap<Layout, number>()

  constructor(ports: PlacementPorts) {
    this.#ports = ports
    const rules = (): Layout => this.rules
    this.config = {
      ...ports.config,
      get rules() {
        return rules()
      },
    }
    this.reconfigure()
  }

  /** Applies the run-time settings. It updates `config` in place, because checkers and schedulers keep a reference to it. */
  reconfigure(): void {
    const { settings } = this.#ports.state().scheduling.tuning
    const nowMs = this.#ports.env.clock.wallMs()
    if (settings === this.#settings && nowMs < this.#settingsUntilMs) return
    const { values, untilMs } = settingsAt(settings, nowMs)
    this.#settings = settings
    this.#settingsUntilMs = untilMs
    const before = JSON.stringify(defaultRule(this.config))
    const raised = raisedValues(this.#ports.config, settings)
    this.#warnOfRaised(Object.entries(raised).filter(([name]) => !(name in values)))
    Object.assign(this.config, this.#ports.config, raised, values)
    if (JSON.stringify(defaultRule(this.config)) !== before) this.#known = undefined
  }

  /** Logs each value from another member's file when it takes effect. */
  #warnOfRaised(raised: readonly (readonly [string, number])[]): void {
    for (const [setting, value] of raised) {
      if (this.config[setting as keyof PdConfig] === value) continue
      const hint = "another member's file has this value: correct that file, remove the member, or set the key online"
      this.#ports.env.log('warn', 'pd.settings-differ', { setting, value, hint })
    }
  }

  get #state(): PlacementState {
    return this.#ports.state().placement
  }

  get rules(): Layout {
    const state = this.#state
    if (this.#known?.state === state) return this.#known.layout
    const layout = Layout.of(state.effective(this.config), state.groups)
    assert(layout.ok, 'what is in the state was looked at before')
    this.#known = { state, layout: layout.value }
    return layout.value
  }

  /** All rule groups, in the JSON format of TiKV's PD. */
  describe(): string {
    const state = this.#state
    return JSON.stringify(bundlesJson(state.effective(this.config), state.groups))
  }

  /** Tells the stores when to fetch the rules again; 0 if no rule restricts where leaders are. */
  get digest(): number {
    const { rules } = this
    if (!this.#digests.has(rules)) this.#digests.set(rules, rules.caresWhoLeads ? placementDigest(this.describe()) : 0)
    return this.#digests.get(rules)!
  }

  /** Describes the rules in force that no store matches; undefined if there are none. */
  unmatched(stores: () => ReadonlyMap<StoreId, StoreView>): string | undefined {
    const { labelled } = this.rules
    return labelled.length === 0 ? undefined : unmatchedText(labelled, stores())
  }

  change({ rules }: Requests['SetPlacement'], done: Done): void {
    if (rules.length > textLengthMax) {
      return done(err({ kind: 'LimitExceeded', limit: 'textLengthMax', actual: rules.length, max: textLengthMax }))
    }
    const parsed = parsePlacement(rules)
    const mistake = parsed.ok
      ? (this.#missing(parsed.value) ?? this.#validateKey(parsed.value) ?? this.#refuseUnmatched(parsed.value))
      : parsed.error
    if (mistake !== undefined || !parsed.ok) return done(err(invalid(mistake ?? '')))
    this.#propose({ kind: 'changePlacement', changes: parsed.value }, done)
  }

  /** A rule whose constraints stay as they are is accepted, because a bundle repeats all rules of its group. */
  #refuseUnmatched(changes: readonly PlacementChange[]): string | undefined {
    const stores = [...this.#ports.state().stores.values()].filter(({ state }) => state !== 'tombstone')
    const labels = stores.map(store => store.labels)
    for (const change of changes) {
      if (change.kind !== 'putRule') continue
      const { group, id, constraints } = change.rule
      if (JSON.stringify(this.#state.rule(group, id)?.constraints) === JSON.stringify(constraints)) continue
      const refusal = unmatchedRefusal(change.rule, labels)
      if (refusal !== undefined) return refusal
    }
    return undefined
  }

  #validateKey(changes: readonly PlacementChange[]): string | undefined {
    for (const change of changes) {
      if (change.kind !== 'putRule') continue
      for (const bound of ['start', 'end'] as const) {
        const mistake = this.#ports.validateKey(keyBytes(change.rule[bound]))
        if (mistake !== undefined)
          return `rule ${ruleName(change.rule)}: ${bound}_key cannot be a region boundary: ${mistake}`
      }
    }
    return undefined
  }

  /**
   * Moves each rule key that transactional API V1 clients cannot decode to the next one that they can. A rule then covers the same
   * transactional keys, and is removed if there are none.
   * @returns true when no rule has such a key
   */
  repairKeys(): boolean {
    const state = this.#state
    if (state === this.#sound) return true
    // Wait for pending proposals, so that the repair does not overwrite a change that it has not seen.
    if (this.#pending > 0) return false
    const repaired = (key: string): string => keyText(txnBoundaryOf(keyBytes(key)))
    const changes = [...state.rules.values()].flatMap((rule): PlacementChange[] => {
      const start = repaired(rule.start)
      const end = repaired(rule.end)
      if (start === rule.start && end === rule.end) return []
      const isEmpty = end !== '' && end <= start
      this.#ports.env.log('warn', 'pd.rule-repair', {
        rule: ruleName(rule),
        change: isEmpty ? 'removed' : 'keys encoded',
      })
      return [
        isEmpty
          ? { kind: 'removeRule', group: rule.group, id: rule.id }
          : { kind: 'putRule', rule: { ...rule, start, end } },
      ]
    })
    if (changes.length === 0) this.#sound = state
    else this.#propose({ kind: 'changePlacement', changes }, () => {})
    return changes.length === 0
  }

  /** Removing a rule that does not exist is an error, because the name is probably misspelt. */
  #missing(changes: readonly PlacementChange[]): string | undefined {
    const all = this.#state.effective(this.config)
    for (const change of changes) {
      if (change.kind !== 'removeRule' || all.some(rule => ruleName(rule) === ruleName(change))) continue
      return `there is no rule ${ruleName(change)}; there are ${listText(all.map(ruleName))}`
    }
    return undefined
  }

  labelStore({ storeId, labels }: Requests['SetStoreLabels'], done: Done): void {
    const store = this.#ports.state().stores.get(storeId)
    const mistake =
      store === undefined
        ? noStoreText(storeId, this.#ports.state().stores.values())
        : (validateLabels(labels, store.labels) ?? this.validateStrictLabels(changedLabels(store.labels, labels)))
    if (mistake !== undefined) return done(err(invalid(mistake)))
    this.#propose({ kind: 'labelStore', storeId, labels }, done)
  }

  /** Why `strictly-match-label` refuses a store with these labels. */
  validateStrictLabels(labels: Readonly<Record<string, string>>): string | undefined {
    const { strictlyMatchLabel, locationLabels } = this.config
    return strictlyMatchLabel ? validateStrictLabels(labels, locationLabels) : undefined
  }

  #propose(command: PdCommand, done: Done): void {
    this.#pending++
    this.#ports.propose(command, result => {
      this.#pending--
      if (result === undefined) done(err(this.#ports.notLeader()))
      else done(result.ok ? ok({}) : result)
    })
  }
}
