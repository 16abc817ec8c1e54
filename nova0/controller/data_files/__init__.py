"""The files that the database refers to: images, volume backups and the data of S3 objects."""
