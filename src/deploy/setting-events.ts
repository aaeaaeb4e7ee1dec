/**
 * The events for the settings that a command changes in the hosts' files.
 *
 * A service that restarts with a new file knows neither the old values nor who changed them, so the command reports that. PD may be down
 * just then, and the command may be killed, so each event waits in the state from before the file is written until PD has it.
 */
import { nodeSchema } from '../config/node-schema.js'
import { pdSchema } from '../config/pd-schema.js'
import { written } from '../config/load.js'
import { describeChange } from '../config/setting-changes.js'
import { readToml } from '../config/toml.js'
import { eventOf, info } from '../health/events/draft.js'
import { plainEnv } from '../health/events/reporter.js'
import { sha256Of } from './checks.js'
import { configPathOf, instanceOf, slugOf } from './layout.js'
import type { RenderedFile } from './render.js'
import type { State, UnrecordedEvent } from './state.js'
import type { SettingChange, Survey, Surveyed } from './steps.js'

export const schemas = { pd: pdSchema, node: nodeSchema }
/** The state keeps the newest events, up to this many. */
const unrecordedMax = 1_000
/** These follow from PD's members, whose changes have their own events. A running service needs them only when it starts. */
const seedKeys = ['join', 'pd.endpoints']

export function settingChanges({ host, facts }: Surveyed, files: readonly RenderedFile[]): SettingChange[] {
  return host.services.flatMap(service => {
    const path = configPathOf(host.address, service)
    const texts = [facts.texts.get(path), files.find(file => file.path === path)?.text]
    if (texts.includes(undefined)) return []
    const [before, after] = texts.map(
      text => new Map(readToml(text!).entries.map(entry => [entry.path.join('.'), entry.value])),
    )
    return [...new Set([...before!.keys(), ...after!.keys()])]
      .map(key => ({ service, key, from: before!.get(key), to: after!.get(key) }))
      .filter(({ key, from, to }) => !seedKeys.includes(key) && JSON.stringify(from) !== JSON.stringify(to))
  })
}

function changeText({ service, key, from, to }: SettingChange): string {
  const field = schemas[service].fields.find(one => one.key === key)
  const shown = (value: unknown): string =>
    value !== undefined
      ? JSON.stringify(value)
      : field === undefined || field.defaultOf !== undefined
        ? 'the default'
        : JSON.stringify(written(field, field.default))
  return describeChange({ key, kind: field?.kind ?? 'text' }, shown(from), shown(to))
}

interface Edit {
  readonly host: Surveyed['host']
  readonly files: readonly RenderedFile[]
  readonly settings: readonly SettingChange[]
}

/** Adds the events for files that are about to be written. */
export function withEdit(state: State, { host, files, settings }: Edit, by: string, atMs: number): UnrecordedEvent[] {
  const { address } = host
  const added = settings.map((change): UnrecordedEvent => {
    const path = configPathOf(address, change.service)
    const subject = change.service === 'pd' ? `PD member ${instanceOf(address, 'pd')}` : `the node on ${address}`
    const draft = info(`config-${change.service}`, `the file of ${subject} has ${changeText(change)}`)
    return {
      event: eventOf({ ...draft, node: host.labels['host'] ?? slugOf(address), by }, atMs, plainEnv.random),
      awaits: { address, path, sha256: sha256Of(files.find(file => file.path === path)?.text ?? '') },
    }
  })
  return [...(state.unrecorded ?? []), ...added].slice(-unrecordedMax)
}

/** Marks the events of files that the host has got. */
export const withWritten = ({ unrecorded = [] }: State, { files }: Edit): UnrecordedEvent[] =>
  unrecorded.map(one => (files.some(file => file.path === one.awaits?.path) ? { event: one.event } : one))

/** Decides by the hosts' files whether an interrupted command has made its changes, and forgets those that it has not. */
export function withSettledEdits(state: State, { hosts }: Survey): State {
  if (state.unrecorded === undefined) return state
  const unrecorded = state.unrecorded.flatMap(one => {
    const { event, awaits } = one
    if (awaits === undefined) return [one]
    const facts = hosts.find(({ host }) => host.address === awaits.address)?.facts
    if (facts === undefined) return state.hosts.some(host => host.address === awaits.address) ? [one] : []
    return facts.hashes.get(awaits.path) === awaits.sha256 ? [{ event }] : []
  })
  return { ...state, unrecorded }
}
