import { isDeepStrictEqual } from 'node:util'
import { isObject } from '../../common/encoding/json.js'
import { checkPdConfig, defaultPdConfig, type PdConfig } from '../../pd/config.js'
import { Layout } from '../../pd/core/rules/layout.js'
import { parsePlacement, ruleJson } from '../../pd/core/rules/placement-json.js'
import { defaultGroup, defaultRule, defaultRuleId } from '../../pd/core/rules/rule.js'
import { everything } from '../../pd/core/schedule/scheduling-state.js'
import { isOverridden, notTemporarily, temporarily } from '../../pd/core/schedule/temporary-settings.js'
import type { Setting } from '../../pd/core/schedule/tuning.js'
import { quoted } from '../../pd/core/schedule/scheduler-requests.js'
import { parseField } from '../../config/fields.js'
import { pdSchema, spaceRatioMistake } from '../../config/pd-schema.js'
import { runtimeFields, type RuntimeField } from '../../config/runtime-keys.js'
import { karstVersion } from '../../runtime/version.js'
import type { Call, Handler } from './call.js'
import { invalid } from '../../common/http/api-error.js'
import { durationText, mebibyte, mibOf } from './go-json.js'
import { Input } from '../../common/http/input.js'
import { limits } from './stores.js'

type Settings = Record<string, Setting | null>

const halt = 'schedule.halt-scheduling'
const alwaysOn = 'replication.enable-placement-rules'
const embedded = (): Error =>
  invalid('cannot set the log level: this member is embedded in a program that owns the logger')
const shortName = (key: string): string => key.substring(key.indexOf('.') + 1)
const isCalled = ({ name }: Input, key: string): boolean => name === key || name === shortName(key)

/** PD writes booleans and lists as strings, and sizes in MiB. */
function valueJson({ kind, property }: RuntimeField, config: PdConfig): string | number {
  const value = config[property]
  if (typeof value !== 'number') return String(value)
  return kind === 'duration' ? durationText(value) : kind === 'size' ? mibOf(value) : value
}

const sectionJson = (section: string, config: PdConfig): object =>
  Object.fromEntries(
    runtimeFields
      .filter(({ key }) => key.startsWith(section))
      .map(field => [shortName(field.key), valueJson(field, config)]),
  )

export const schedule: Handler = call => ({
  ...sectionJson('schedule', call.leader.config),
  'store-limit': limits(call),
  [shortName(halt)]: String(call.node.state.scheduling.isPaused),
})
export const replication: Handler = call => ({
  ...sectionJson('replication', call.leader.config),
  [shortName(alwaysOn)]: 'true',
})
export const replicationMode: Handler = () => ({ 'replication-mode': 'majority' })

export const clusterVersion: Handler = call =>
  call.version(
    call.node.server
      .liveStores()
      .map(store => store.version)
      .sort(new Intl.Collator('en', { numeric: true }).compare)[0] ?? karstVersion(),
  )

export const all: Handler = call => ({
  schedule: schedule(call),
  replication: replication(call),
  'replication-mode': replicationMode(call),
  'cluster-version': clusterVersion(call),
  gc: sectionJson('gc', call.leader.config),
  'resource-control': sectionJson('resource-control', call.leader.config),
  leadership: sectionJson('leadership', call.leader.config),
  log: sectionJson('log', call.leader.config),
})

export const defaults: Handler = () => ({
  schedule: { ...sectionJson('schedule', defaultPdConfig), 'store-limit': {} },
  replication: sectionJson('replication', defaultPdConfig),
})

function settingOf(input: Input): readonly [string, Setting | null] {
  const field = runtimeFields.find(({ key }) => isCalled(input, key))
  if (field === undefined) {
    const why = pdSchema.fields.some(({ key }) => isCalled(input, key))
      ? 'must be set in the config file of each member, followed by a restart'
      : 'is not a karst setting'
    const names = [...runtimeFields.map(({ key }) => key), halt].map(shortName)
    throw invalid(`${quoted(input.name)} ${why}; these can be set here: ${names.join(', ')}`)
  }
  if (!input.isGiven) return [field.property, null]
  const isMib = field.kind === 'size' && !(typeof input.value === 'string' && input.value.endsWith('B'))
  const parsed = parseField(field, isMib ? mebibyte * input.integer(0, mibOf(field.max ?? Infinity)) : input.value)
  if ('mistake' in parsed) throw invalid(`${input.name} ${parsed.mistake}`)
  return [field.property, parsed.value as Setting]
}

/** The leader's configuration with the changes applied. @throws ApiError if it is invalid */
function configWith({ node, leader }: Call, changes: Settings): PdConfig {
  const settings = Object.entries({ ...node.state.scheduling.tuning.settings, ...changes }).filter(
    ([, value]) => value !== null,
  )
  const next = { ...node.config, ...Object.fromEntries(settings) }
  const mistakes = checkPdConfig(next)
  if (mistakes.length > 0) throw invalid(mistakes.join('; '))
  // Check the ratios only if they change, so that a cluster that already has invalid ones can still change its other settings.
  const isSame =
    next.lowSpaceRatio === leader.config.lowSpaceRatio && next.highSpaceRatio === leader.config.highSpaceRatio
  const ratios = isSame ? undefined : spaceRatioMistake(next.lowSpaceRatio, next.highSpaceRatio)
  if (ratios !== undefined) throw invalid(ratios)
  return next
}

/** The default rule derives from the `replication` settings. If it has been saved as a rule, it is updated too, unless it was edited. */
async function followWithDefaultRule(call: Call, next: PdConfig): Promise<void> {
  const { placement } = call.node.state
  const saved = placement.rule(defaultGroup, defaultRuleId)
  const [before, after = '', own] = [defaultRule(call.leader.config), defaultRule(next), saved].map(
    rule => rule && JSON.stringify(ruleJson(rule)),
  )
  if (before === after || own === after) return
  if (own === before) return void (await call.rpc('SetPlacement', { rules: after }))
  if (saved !== undefined || placement.isDefaultRemoved) {
    throw invalid(
      'the rule pd/default was edited or removed, so this setting would have no effect: change the rules (config/rule)',
    )
  }
  const parsed = parsePlacement(after)
  const layout = Layout.of(placement.effective(next), placement.groups)
  const mistake = !parsed.ok ? parsed.error : layout.ok ? layout.value.excess() : layout.error
  if (mistake !== undefined) throw invalid(mistake)
}

/** The settings that may expire in TiKV's PD, as far as karst has them. */
const temporaryFields = runtimeFields.filter(({ key }) =>
  /-schedule-limit$|\.max-(snapshot-count|pending-peer-count|merge-region-)/.test(key),
)
const ttlSecondsMax = 24 * 3_600

/** Overrides settings for a time. A TTL of 0 removes the temporary values of the keys. */
async function setTemporarily(call: Call, inputs: readonly Input[], ttlSeconds: number): Promise<string> {
  const changes = inputs.map(input => {
    const field = temporaryFields.find(({ key }) => isCalled(input, key))
    if (field === undefined) {
      const names = temporaryFields.map(({ key }) => shortName(key))
      throw invalid(`${quoted(input.name)} cannot expire: use ttlSecond with ${names.join(', ')}`)
    }
    // Clamp the value to its maximum, because BR lifts a limit by sending 2^31 - 1.
    const isAbove = field.kind === 'integer' && typeof input.value === 'number' && input.value > (field.max ?? Infinity)
    const value = ttlSeconds === 0 ? null : settingOf(isAbove ? new Input(input.name, field.max) : input)[1]
    return value === null
      ? notTemporarily(field.property)
      : temporarily(field.property, value, call.wallMs + 1_000 * ttlSeconds)
  })
  await call.change({ kind: 'configure', settings: Object.fromEntries(changes) })
  return ttlSeconds === 0 ? 'The temporary settings are removed.' : 'The temporary settings are updated.'
}

export const set: Handler = async call => {
  const inputs = call.body
    .fields()
    .flatMap(input => (['schedule', 'replication', 'gc', 'log'].includes(input.name) ? input.fields() : input))
  if (call.request.query.has('ttlSecond'))
    return await setTemporarily(call, inputs, call.query('ttlSecond').integer(0, ttlSecondsMax))
  const settings: Settings = {}
  let halting: 'pause' | 'resume' | undefined
  for (const input of inputs) {
    const word = new Input(input.name, typeof input.value === 'boolean' ? String(input.value) : input.value)
    // Accept unchanged values, because scripts read a section, change one value, and send all of it back.
    const isEcho =
      isCalled(input, 'schedule.store-limit') && isObject(input.value) && isDeepStrictEqual(input.value, limits(call))
    if (isCalled(input, halt)) halting = word.pick({ true: 'pause', false: 'resume' } as const)
    else if (isCalled(input, alwaysOn)) word.choice(['true'])
    else if (!isEcho) Object.assign(settings, Object.fromEntries([settingOf(input)]))
  }
  for (const [name, value] of Object.entries(settings)) {
    if (!isOverridden(call.node.state.scheduling.tuning.settings, name)) continue
    // A script that sends back what it has read must not make a temporary value permanent. Any other value ends the temporary one.
    if (value === call.leader.config[name as keyof PdConfig] && inputs.length > 1) delete settings[name]
    else Object.assign(settings, Object.fromEntries([notTemporarily(name)]))
  }
  const { logLevel = null } = settings
  if (logLevel !== null && logLevel !== call.leader.config.logLevel && call.host.setLogLevel === undefined)
    throw embedded()
  const next = configWith(call, settings)
  // Save the location labels and the isolation level together, so that they are consistent on every member, whatever its file says.
  const { locationLabels, isolationLevel } = next
  const pair = [settings['locationLabels'], settings['isolationLevel']]
  if (pair.some(one => one !== undefined) && pair.some(one => one !== null))
    Object.assign(settings, { locationLabels, isolationLevel })
  await followWithDefaultRule(call, next)
  await call.change(
    { kind: 'configure', settings },
    ...(halting === undefined ? [] : [{ kind: halting, name: everything }]),
  )
  return 'The configuration is updated.'
}

export const setLogLevel: Handler = ({ host, body }) => {
  const level = body.choice(['debug', 'info', 'warn', 'error'])
  if (host.setLogLevel === undefined) throw embedded()
  host.setLogLevel(level)
  return 'The log level is set.'
}
