/** Removes the keys and values of clients from log events, for `security.redact-info-log`. */
import type { LogFields } from '../../common/env.js'

/** The forms in which messages show bytes. Long numbers look like hex, and are removed too. */
const shownBytes = new RegExp(
  [
    /".*"/,
    /\bx'[0-9a-f]*'/,
    /\b0x[0-9a-f]+/,
    /(?<=\b(?:key|primary|secondaries|value)=)\S+/,
    /(?<=\b(?:key:?|record:|row|for) )(?<!(?:data|KMS) key )(?:[0-9a-f]{2})+(?![\w/])/,
    /(?<=: )(?:[0-9a-f]{2})+$/,
    /\b[0-9a-f]{16,}\b/,
  ]
    .map(({ source }) => source)
    .join('|'),
  'gis',
)

export const redactText = (text: string): string => text.replace(shownBytes, '?')

const redactors: Readonly<Record<string, (text: string) => string>> = {
  key: () => '?',
  body: () => '?',
  // PD's HTTP API has keys in queries, and in paths after the resource's name.
  path: text => text.replace(/\?.*/s, '?').replace(/(?<=\/key\/).*/s, '?'),
  reason: redactText,
  detail: redactText,
  error: redactText,
}

/** Events about settings quote no data, and are useless without their quotes. */
const aboutSettings = /^(config|security|encryption)\.|^node\.not-reloaded$/

export function redactFields(event: string, fields: LogFields | undefined): LogFields | undefined {
  if (fields === undefined || aboutSettings.test(event)) return fields
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [
      name,
      typeof value === 'string' ? (redactors[name]?.(value) ?? value) : value,
    ]),
  )
}
