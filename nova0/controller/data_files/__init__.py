"""The files that the database refers to, such as the data of images."""
