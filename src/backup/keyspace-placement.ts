/** Placement rules name key ranges, and so a keyspace's number. A keyspace that is restored under another number gets copies of them. */
import { toHex } from '../common/encoding/bytes.js'
import { keyspaceRanges, keyspacesOf } from '../meta/keyspaces.js'
import { Registry } from '../meta/registry.js'
import { PdRefusedError, type PdClient } from '../pd/api.js'
import type { BundleJson, RuleJson } from '../pd/core/rules/placement-json.js'
import { isFenceRefusal, type ClusterLink } from './cluster-link.js'
import type { Manifest } from './format.js'
import type { RegistryAt } from './registry-at.js'

const suffixOf = (id: number): string => `-keyspace-${id}`
const hexRanges = (id: number): (readonly [string, string])[] =>
  keyspaceRanges(id).map(({ start, end }) => [toHex(start).toUpperCase(), toHex(end).toUpperCase()])

const rulesOf = async (pd: PdClient): Promise<RuleJson[]> =>
  (JSON.parse(await pd.getPlacement()) as BundleJson[]).flatMap(({ rules }) => rules)

/** The rules that apply to keys of one keyspace, cut to it and moved to the other. One that covers the other already needs no copy. */
export function copiedRules(rules: readonly RuleJson[], fromId: number, toId: number): RuleJson[] {
  return hexRanges(fromId).flatMap(([start, end], at) => {
    const [toStart, toEnd] = hexRanges(toId)[at]!
    const moved = (key: string): string => toStart.substring(0, 8) + key.substring(8)
    return rules.flatMap(rule => {
      const from = rule.start_key
      const to = rule.end_key || 'G'
      if (from >= end || to <= start || (from <= toStart && to >= toEnd)) return []
      return {
        ...rule,
        id: `${rule.id.replace(/-keyspace-\d+-(raw|txn)$/, '')}${suffixOf(toId)}-${at === 0 ? 'raw' : 'txn'}`,
        start_key: from <= start ? toStart : moved(from),
        end_key: to >= end ? toEnd : moved(to),
      }
    })
  })
}

/** Call it before rows are written, while PD can move the regions cheaply. @returns the number of rules */
export async function copyPlacement(link: ClusterLink, fromId: number, toId: number): Promise<number> {
  const copies = copiedRules(await rulesOf(link.pd), fromId, toId)
  if (copies.length > 0) await link.pdWrites.setPlacement(JSON.stringify(copies))
  return copies.length
}

/** A site gets the rules of its base, which lack the copies for the keyspaces that were replaced since. @returns warnings */
export async function followReplacements(
  link: ClusterLink,
  base: Manifest,
  { registry, removed }: RegistryAt,
): Promise<string[]> {
  const before = keyspacesOf(Registry.of(1, base.registry ?? []))
  const warnings: string[] = []
  for (const { id, name } of keyspacesOf(registry).all) {
    const fromId = before.byName(name)?.id ?? id
    // `removed` also has the numbers that a restore has filled.
    if (fromId === id || !removed.has(id)) continue
    await copyPlacement(link, fromId, id).catch((error: unknown) => {
      if (!(error instanceof PdRefusedError)) throw error
      warnings.push(
        `the placement rules of keyspace "${name}" were not copied from ${fromId} to its number ${id}: ${error.message}`,
      )
    })
  }
  return warnings
}

/** @returns warnings */
export async function dropCopiedPlacement(link: ClusterLink, id: number): Promise<string[]> {
  const copies = async (): Promise<RuleJson[]> =>
    (await rulesOf(link.pd)).filter(rule => rule.id.replace(/-(raw|txn)$/, '').endsWith(suffixOf(id)))
  const changes = (await copies()).map(rule => ({ action: 'del', group_id: rule.group_id, id: rule.id }))
  try {
    if (changes.length > 0) await link.pdWrites.setPlacement(JSON.stringify(changes))
    return []
  } catch (error) {
    if (!(error instanceof PdRefusedError) || isFenceRefusal(error)) throw error
    // PD also refuses the repetition of a request whose response was lost.
    const left = (await copies()).map(rule => `${rule.group_id}/${rule.id}`)
    if (left.length === 0) return []
    const advice = 'Correct that, then delete each with `karst ctl placement delete GROUP ID`'
    return [`the placement rules ${left.join(', ')} remain: ${error.message}. ${advice}`]
  }
}
