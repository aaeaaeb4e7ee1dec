export * from '#sim'
