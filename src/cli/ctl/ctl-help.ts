/** The help of `karst ctl`: its groups of commands, and the examples of those commands that have no longer help text of their own. */
import type { Command } from 'commander'

const groups: Readonly<Record<string, readonly string[]>> = {
  'Health and diagnosis:': ['status', 'events', 'hot', 'slow', 'lock', 'mvcc', 'resolved', 'feed', 'tso'],
  'Nodes and settings:': ['node', 'can-stop', 'store', 'member', 'config', 'encryption'],
  'Data and access:': ['keyspace', 'grant', 'gc', 'compact'],
  'Regions and scheduling:': ['region', 'placement', 'scheduler', 'operator', 'explain'],
  'Recovery:': ['recover-pd', 'unsafe-recover', 'declare-rewind'],
}

const overview = `
Examples:
  karst ctl status          check the cluster's health
  karst ctl node            list nodes with their stores, load and disk space
  karst ctl region --help   show a command's subcommands, flags and examples

Commands that change PD's state need --cluster-secret-file, unless they reach the PD leader over loopback.
Exit codes: 0 success, 1 rejected, not found or unhealthy (status), 2 usage error.`

/** The arguments after `karst ctl`, and what they do. An example appears in the help of its command, and of that command's parent. */
const examples: readonly (readonly [string, string?])[] = [
  ['status', "check the cluster's health"],
  ['node', 'list nodes with their stores, load and disk space'],
  ['node maintenance db-2', 'move all leaders off a node until it is safe to stop; undo it with --end'],
  ['node remove db-2 --wait', 'drain all stores of a node'],
  ['can-stop db-2 --wait', 'wait until the host db-2 can stop without an outage'],
  ['can-stop --member pd-2', 'check one PD member; also --store 4'],
  ['store', 'list stores with their leader and region counts'],
  ['region', 'list regions, leaders and replicas'],
  ['region --key hello', 'find the region of a key'],
  ['region show 4', 'show the Raft state of each replica'],
  ['region check', 'compare the replicas of every region'],
  ['region split --key m', 'split a region at a key'],
  ['region split --key m --mode txn', 'split at a transactional key; also v1-raw and v1-txn'],
  ['region split --region 4', 'split a region roughly in half'],
  ['region transfer-leader --region 4 --to-store 2'],
  ['region add-peer --region 4 --store 5'],
  ['region remove-peer --region 4 --store 2'],
  ['region move-peer --region 4 --store 2 --to 5'],
  ['region merge 4 7', 'merge region 4 into the adjacent region 7'],
  ['operator add promote-learner --region 4 --store 5'],
  ['operator show', "list active operators; 'history' lists finished ones"],
  ['region scatter --split-at g m t', 'split at these keys and spread the new regions over the stores'],
  ['scheduler', 'list schedulers and their last decisions'],
  ['scheduler add evict-leader 3', "move all leaders off store 3; undo it with 'remove'"],
  ['scheduler pause all', "pause all scheduling, including repairs; undo it with 'resume'"],
  ['explain region 42', "explain PD's decisions; also: store 3, scheduler balance-region"],
  ['hot write', 'list the regions with the most writes'],
  ['store progress', 'show the progress of stores that are filling or draining'],
  ['store limit 3 60', 'limit store 3 to 60 region moves per minute'],
  ['store remove 3 --wait', 'drain store 3 and wait until it is safe to stop'],
  ['store offline 3', "start draining store 3; undo it with 'up'"],
  ['store tombstone 3', 'remove an offline store permanently'],
  ['store label 3 zone=dc1', 'set a label; zone= removes it'],
  ['placement', "list placement rules; 'set FILE' loads PD's JSON format"],
  ['placement check', 'list regions that violate the rules'],
  ['member', 'list PD members'],
  ['member transfer-leader pd-2', 'make pd-2 the PD leader'],
  ['member remove pd-2', "remove a member; 'karst pd --join' adds one"],
  ['member replace pd-2', 'replace a lost member with an empty one of the same name'],
  ['declare-rewind', 'fail all feeds and watches after a start from a copy (dry run without --yes)'],
  ['mvcc hello', 'show the versions and the lock of a transactional key'],
  ['lock --all', 'list the lock waits and locks of all keyspaces'],
  ['slow --since 10m', 'list the slowest requests with a time breakdown'],
  ['gc', 'show the GC safe point and what holds it back'],
  ['grant add shop-app shop', "limit the certificate shop-app to the keyspace shop; also 'list' and 'remove'"],
  ['resolved', "show each store's resolved timestamp"],
  ['feed', 'list the subscriptions of change feeds'],
  ['tso', 'get a timestamp'],
]

function addExamples(command: Command, path: string): void {
  const own = examples.filter(([args]) => `${args} `.startsWith(`${path} `))
  const width = Math.max(0, ...own.map(([args, about]) => (about === undefined ? 0 : args.length)))
  const lines = own.map(([args, about = '']) => `  karst ctl ${args.padEnd(width)}   ${about}`.trimEnd())
  if (lines.length > 0) command.addHelpText('after', `\nExamples:\n${lines.join('\n')}`)
  for (const child of command.commands) addExamples(child, `${path} ${child.name()}`)
}

/** Call it after all subcommands are registered. Commander lists the groups in the order of their first commands. */
export function addHelp(ctl: Command): void {
  ctl.addHelpText('after', overview)
  for (const command of ctl.commands) {
    const heading = Object.keys(groups).find(name => groups[name]!.includes(command.name()))
    if (heading !== undefined) command.helpGroup(heading)
    addExamples(command, command.name())
  }
}
