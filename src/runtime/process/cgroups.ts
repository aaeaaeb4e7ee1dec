import { readFileSync } from 'node:fs'
import { join } from 'node:path'

/** The text of a cgroup file; empty if this is not Linux, or this level of the hierarchy has no such file. */
export function textOf(path: string): string {
  try {
    return readFileSync(path, 'latin1')
  } catch {
    return ''
  }
}

/** The folders of this process's cgroup and of its ancestors, in version 2 and in version 1 with this controller. */
export function cgroupFolders(controller: string, root: string): string[] {
  return [...textOf(join(root, 'proc/self/cgroup')).matchAll(/^\d+:([^:\n]*):(.*)$/gm)].flatMap(
    ([, controllers = '', path = '']) => {
      const names = controllers === '' || controllers.split(',').includes(controller) ? path.split('/') : []
      return names.map((_, depth) => join(root, 'sys/fs/cgroup', controllers, ...names.slice(0, depth + 1)))
    },
  )
}
