import { manifest } from '#package'

/** The release number. package.json is its only source. */
export const karstVersion = (): string => manifest.version
