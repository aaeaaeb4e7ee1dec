/**
 * Settings that expire, which BR and Lightning use. They are stored among the others under a name of their own.
 */
import type { Setting } from './tuning.js'

const prefix = 'temporary:'

type Settings = Readonly<Record<string, Setting>>
type Change = readonly [name: string, value: Setting | null]

/** The change that overrides a setting until a wall-clock time. */
export const temporarily = (name: string, value: Setting, untilMs: number): Change => [
  prefix + name,
  [JSON.stringify(value), String(untilMs)],
]

export const notTemporarily = (name: string): Change => [prefix + name, null]

export const isOverridden = (settings: Settings, name: string): boolean => prefix + name in settings

/** @returns the settings in effect, and the time at which the next of them expires */
export function settingsAt(settings: Settings, nowMs: number): { readonly values: Settings; readonly untilMs: number } {
  const entries = Object.entries(settings)
  const values = Object.fromEntries(entries.filter(([name]) => !name.startsWith(prefix)))
  let untilMs = Infinity
  for (const [name, stored] of entries.filter(([one]) => one.startsWith(prefix))) {
    const [value, end] = stored as readonly [string, string]
    if (Number(end) <= nowMs) continue
    values[name.substring(prefix.length)] = JSON.parse(value) as Setting
    untilMs = Math.min(untilMs, Number(end))
  }
  return { values, untilMs }
}
