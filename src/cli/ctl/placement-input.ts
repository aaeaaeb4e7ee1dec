/** Reads the input of `ctl placement set`, and converts the formats of pd-ctl and `placement show --json` to the one that PD accepts. */
import { isObject } from '../../common/encoding/json.js'
import type { BundleJson } from '../../pd/core/rules/placement-json.js'
import {
  joinLines,
  nameOfFile,
  pastedTextHint,
  streamLines,
  textBytesMax,
  type TextLine,
} from '../../runtime/files/text-file.js'
import { CommandError, usageError } from '../../runtime/process/command-error.js'

/** Whether the text is invalid JSON regardless of what follows it. */
function isBroken(text: string): boolean {
  try {
    JSON.parse(text)
    return false
  } catch (error) {
    const { message } = error as Error
    return !message.startsWith('Unexpected end') && !(Number(/ at position (\d+)/.exec(message)?.[1]) >= text.length)
  }
}

/** JSON.parse gives no position for most mistakes, so this searches for the first line at which the text is broken. */
function brokenLine(lines: readonly TextLine[]): number {
  let low = 1
  let high = lines.length
  while (low < high) {
    const middle = (low + high) >> 1
    if (
      isBroken(
        lines
          .slice(0, middle)
          .map(line => `${line.text}\n`)
          .join(''),
      )
    )
      high = middle
    else low = middle + 1
  }
  return low
}

/** @param path  `-` is standard input @throws TextFileError, CommandError */
export async function readPlacement(path: string): Promise<unknown> {
  const lines: TextLine[] = []
  let size = 0
  for await (const line of streamLines(path)) {
    size += line.text.length + 1
    if (size > textBytesMax) throw usageError(`${nameOfFile(path)} is larger than the limit of ${textBytesMax} bytes`)
    lines.push(line)
  }
  const text = joinLines(path, lines)
  try {
    return JSON.parse(text)
  } catch (error) {
    const line = brokenLine(lines)
    const reason = (error as Error).message.replace(/\s+/g, ' ') + pastedTextHint(lines[line - 1]?.text ?? '')
    throw new CommandError('InvalidArgument', `${nameOfFile(path)}:${line}: invalid JSON: ${reason}`)
  }
}

const hasOnly = (value: object, names: readonly string[]): boolean =>
  Object.keys(value).every(name => names.includes(name))

/** Converts the input to PD's list of changes. Unrecognised input is passed on for PD to reject. @param current  the cluster's rules */
export function placementChanges(input: unknown, current: readonly BundleJson[]): unknown[] {
  const items: unknown =
    isObject(input) && hasOnly(input, ['groups']) && Array.isArray(input['groups']) ? input['groups'] : input
  return (Array.isArray(items) ? (items as unknown[]) : [items]).flatMap((item): unknown => {
    if (!isObject(item) || typeof item['id'] !== 'string') return [item]
    const { group_id: group, id, action, index, override } = item
    if (hasOnly(item, ['id', 'index', 'override']))
      return { action: 'group', group_id: id, group_index: index, group_override: override }
    if (action === 'del' && item['delete_by_id_prefix'] === true) {
      const rules = current.find(bundle => bundle.group_id === group)?.rules ?? []
      return rules.filter(rule => rule.id.startsWith(id)).map(rule => ({ action, group_id: group, id: rule.id }))
    }
    // pd-ctl deletes every rule without a count. Here a rule that has other fields and lacks its count stays an error.
    if (action === undefined && (item['count'] === 0 || hasOnly(item, ['group_id', 'id'])))
      return { action: 'del', group_id: group, id }
    return item['delete_by_id_prefix'] === false ? { ...item, delete_by_id_prefix: undefined } : item
  })
}
