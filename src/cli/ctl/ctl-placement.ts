import type { Command } from 'commander'
import { fromHex } from '../../common/encoding/bytes.js'
import { storeId } from '../../common/ids.js'
import { plural } from '../../common/plural.js'
import type { BundleJson, RuleJson } from '../../pd/core/rules/placement-json.js'
import { CommandError, exitCodes, usageError } from '../../runtime/process/command-error.js'
import { idOption, onCluster } from './ctl-cluster.js'
import { placementChanges, readPlacement } from './placement-input.js'
import { boundText } from '../key-modes.js'
import { printAdvice, printJson, printLine, printTable } from '../output.js'

const whereText = ({ label_constraints: constraints = [] }: RuleJson): string =>
  constraints.length === 0
    ? 'anywhere'
    : constraints.map(({ key, op, values = [] }) => [key, op, ...values].join(' ')).join(', ')
const keysText = ({ start_key: start, end_key: end }: RuleJson): string =>
  start === '' && end === '' ? 'all' : [start, end].map(hex => boundText(fromHex(hex)!, '…')).join(' to ')

/** Adds `ctl placement`, which shows and changes the placement rules and lists violations. */
export function addPlacement(ctl: Command): void {
  const placement = ctl.command('placement').description('list and change placement rules').action(show)
  placement.command('show').description('list the rules in the order in which they apply').action(show)
  placement
    .command('set <file>')
    .description("load a rule, a group with its rules, or a list of these in PD's JSON format; - reads stdin")
    .action(async (file: string, _options: unknown, command: Command) => {
      const input = await readPlacement(file)
      await onCluster(command, async ({ pd }, options) => {
        const changes = placementChanges(input, await bundlesOf(pd.getPlacement()))
        if (changes.length === 0)
          throw new CommandError('InvalidArgument', 'the input contains no rule, and matches none to delete')
        await pd.setPlacement(JSON.stringify(changes))
        if (options.json) printJson({ ok: true })
        else
          printAdvice('the rules are set. To see which regions do not satisfy them yet, run: karst ctl placement check')
      })
    })
  placement
    .command('delete <group> [id]')
    .description('delete a rule, or a group with all its rules')
    .action(async (group: string, id: string | undefined, _options: unknown, command: Command) => {
      await onCluster(command, async ({ pd }, options) => {
        const bundles = await bundlesOf(pd.getPlacement())
        if (id === undefined && !bundles.some(bundle => bundle.group_id === group)) {
          throw new CommandError(
            'NotFound',
            `there is no group ${group}; there are ${bundles.map(bundle => bundle.group_id).join(', ')}`,
          )
        }
        await pd.setPlacement(
          JSON.stringify(id === undefined ? { group_id: group, rules: [] } : { group_id: group, id, action: 'del' }),
        )
        if (options.json) printJson({ ok: true, group, ...(id !== undefined && { id }) })
        else printLine(`${id === undefined ? `group ${group}` : `rule ${group}/${id}`} is deleted`)
      })
    })
  placement
    .command('check')
    .description('list regions that violate the rules; exits with 1 if there are any')
    .action(check)
}

const bundlesOf = async (text: Promise<string>): Promise<readonly BundleJson[]> =>
  JSON.parse(await text) as readonly BundleJson[]

async function show(_options: unknown, command: Command): Promise<void> {
  await onCluster(command, async ({ pd }, options) => {
    const bundles = await bundlesOf(pd.getPlacement())
    if (options.json) return printJson({ groups: bundles })
    printTable(
      ['group', 'rule', 'role', 'count', 'stores', 'isolation', 'keys'],
      bundles.flatMap(bundle =>
        bundle.rules.map(rule => [
          `${bundle.group_id}${bundle.group_override ? ' (overrides)' : ''}`,
          `${rule.id}${rule.override === true ? ' (overrides)' : ''}`,
          rule.role,
          rule.count,
          whereText(rule),
          rule.isolation_level ?? rule.location_labels?.join(', '),
          keysText(rule),
        ]),
      ),
    )
  })
}

async function check(_options: unknown, command: Command): Promise<void> {
  await onCluster(command, async ({ pd }, options) => {
    const { regions, holes, countedMsAgo, violations, violationCount } = await pd.checkPlacement()
    if (violationCount + holes > 0) process.exitCode = exitCodes.failed
    if (options.json) {
      const list = violations.map(({ subject, text }) => ({ region: subject, text }))
      return printJson({ regions, holes, countedMsAgo, violationCount, violations: list })
    }
    if (holes > 0) printLine(`! PD knows no region for ${holes} key ranges`)
    for (const { text } of violations) printLine(`! ${text}`)
    if (violationCount > violations.length) printLine(`! and ${violationCount - violations.length} more`)
    if (violationCount === 0)
      printLine(`${plural(regions, 'region')} ${regions === 1 ? 'satisfies' : 'satisfy'} the rules`)
  })
}

/** Adds `ctl store label`. */
export function addStoreLabels(store: Command): void {
  store
    .command('label <id> <labels...>')
    .description("set a store's labels, such as zone=dc1 host=h7; zone= removes a label")
    .action(async (text: string, words: readonly string[], _options: unknown, command: Command) => {
      const labels = Object.fromEntries(
        words.map(word => {
          const at = word.indexOf('=')
          if (at < 1) throw usageError(`"${word}" is not name=value`)
          return [word.substring(0, at), word.substring(at + 1)]
        }),
      )
      const id = idOption(text)
      await onCluster(command, async ({ pd }, options) => {
        await pd.setStoreLabels(storeId(id), labels)
        const known = (await pd.getStores()).find(one => one.storeId === id)?.labels ?? {}
        const labelsText = Object.entries(known)
          .map(([name, value]) => `${name}=${value}`)
          .join(', ')
        if (options.json) printJson({ ok: true, id, labels: known })
        else printLine(`store ${id}: ${labelsText === '' ? 'no labels' : labelsText}`)
      })
    })
}
